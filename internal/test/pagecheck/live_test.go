package pagecheck

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The parts of the live page, as tests find them.

func button(words ...string) string {
	return fmt.Sprintf("button[aria-label=%q]", strings.Join(words, " "))
}

func card(id string) string { return fmt.Sprintf("[data-id='%s']", id) }

// hasTone returns an expression that compares a property of an element with a colour of the palette.
func hasTone(selector, property, tone string) string {
	return fmt.Sprintf(`(style => style.%s === Object.assign(new Option().style, {color: style.getPropertyValue("--%s")}).color)(getComputedStyle($(%q)))`,
		property, tone, selector)
}

// awaitCancelled waits for the notice of a question that was declined. It is grey.
func (b *tab) awaitCancelled(label string) {
	b.t.Helper()
	b.awaitText("#notice", label+": cancelled")
	b.await("%s", hasTone("#notice", "borderLeftColor", "faint"))
}

// awaitHeadline waits for a state, in its word and its colour, with a finding and with advice.
func (b *tab) awaitHeadline(state, finding string) {
	b.t.Helper()
	tone := map[string]string{"Healthy": "good", "Degraded": "vote", "Down": "bad", "Unknown": "soft"}[state]
	b.await(`$("h1").textContent.startsWith("%s: ") && $("h1").textContent.includes(%q) && $("#advice").checkVisibility() && %s`,
		state, finding, hasTone("#emblem", "backgroundColor", tone))
}

// awaitButtons waits until exactly these buttons of a part are on.
func (b *tab) awaitButtons(part, names string) {
	b.t.Helper()
	b.await(`(part => part && [...part.querySelectorAll(".buttons button")].filter(e => %s).map(e => e.firstChild.data).join() === %q)($(%q))`,
		isOn, names, part)
}

// awaitBackup waits for a download, checks that it can be restored, and removes it.
func (b *tab) awaitBackup() (name, content string) {
	b.t.Helper()
	var data []byte
	name = b.await(`/^backup: (\S+), /.exec($("#outcome").textContent)?.[1]`)
	file := filepath.Join(b.downloads, name)
	eventually(b.t, name+" is saved", func() bool {
		data, _ = os.ReadFile(file)
		return len(data) > 0
	})
	require.NoError(b.t, raft.RestoreBackup(bytes.NewReader(data), b.t.TempDir(), raft.Member{ID: "new", Address: "new:1"}))
	require.NoError(b.t, os.Remove(file))
	return name, string(data)
}

func (b *tab) requireNoDownload() {
	b.t.Helper()
	files, err := os.ReadDir(b.downloads)
	require.NoError(b.t, err)
	require.Empty(b.t, files)
}

// status asks the page's handler directly.
func (b *tab) status() (s raft.Status) {
	response, err := http.Get(b.address + "status")
	require.NoError(b.t, err)
	defer response.Body.Close()
	require.NoError(b.t, json.NewDecoder(response.Body).Decode(&s))
	return s
}
