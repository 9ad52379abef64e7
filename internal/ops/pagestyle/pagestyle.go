// Package pagestyle has the colours and the drawing code that the live page and the trace page share.
package pagestyle

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"strings"
)

var (
	//go:embed style.css
	sharedCSS string
	//go:embed draw.js
	sharedJS string
)

// Page returns html with the shared and the given code in place of {{style}} and {{script}}.
// The Content-Security-Policy allows this code and requests to the page's origin, and nothing else.
func Page(html, css, js string) (page, policy string) {
	style, styleHash := inline("style", sharedCSS+css)
	script, scriptHash := inline("script", "\"use strict\";\n(() => {\n"+sharedJS+js+"})();\n")
	return strings.NewReplacer("{{style}}", style, "{{script}}", script).Replace(html),
		"default-src 'none'; style-src " + styleHash + "; script-src " + scriptHash +
			"; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'" +
			"; require-trusted-types-for 'script'"
}

func inline(tag, code string) (element, hash string) {
	code = strings.ReplaceAll(code, "\r\n", "\n") // as browsers do before they hash it
	sum := sha256.Sum256([]byte(code))
	return "<" + tag + ">" + code + "</" + tag + ">", "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
