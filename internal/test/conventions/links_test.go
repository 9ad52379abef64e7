package conventions_test

import (
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Links between pages point to existing files and headings.
func TestLinksResolve(t *testing.T) {
	for _, name := range pages(t) {
		for _, link := range captures(`\]\(([^)\s]+)\)`, read(t, name)) {
			switch {
			case strings.Contains(link, "://"):
			case strings.HasPrefix(link, "#"):
				checkLink(t, name, name+link)
			default:
				checkLink(t, name, path.Join(path.Dir(name), link))
			}
		}
	}
}

// Comments, messages, alerts and scripts name a page by its path from the root.
func TestPagesNamedInAnyFileExist(t *testing.T) {
	page := regexp.MustCompile(`\bdocs/[\w/-]*\w(\.\w+)?(#[\w-]+)?`)
	walk(t, ".", true, func(name string) {
		if text := read(t, name); strings.Contains(text, "docs/") {
			for _, link := range page.FindAllString(text, -1) {
				checkLink(t, name, link)
			}
		}
	})
}

// checkLink checks a path from the root, with or without an anchor.
func checkLink(t *testing.T, from, link string) {
	file, anchor, _ := strings.Cut(link, "#")
	_, err := fs.Stat(project, file)
	if assert.NoError(t, err, "%s links to %s", from, link) && anchor != "" && strings.HasSuffix(file, ".md") {
		assert.Contains(t, anchors(read(t, file)), anchor, "%s links to %s", from, link)
	}
}

var notInAnchor = regexp.MustCompile(`[^\p{L}\p{N}_-]`)

// anchors returns the link anchors of the headings in a Markdown file.
func anchors(markdown string) (names []string) {
	for _, heading := range captures(`(?m)^#+ (.*)`, markdown) {
		name := strings.ReplaceAll(strings.ToLower(heading), " ", "-")
		names = append(names, notInAnchor.ReplaceAllString(name, ""))
	}
	return names
}
