package admin

import (
	"embed"
	"io"
	"net/http"
	"path"
	"slices"
	"sync"

	"github.com/raft/raft/internal/ops/pagestyle"
)

//go:embed page
var pageFiles embed.FS

// The live pages are the same for every node and every host, and fetch their data themselves.
var (
	nodePage = newPage("node.html", "node_timeline.js", "node_members.js", "node_changes.js", "node_backup.js", "node.js")
	hostPage = newPage("host.html", "host.css", "host_cards.js", "host_groups.js", "host_transfers.js", "host_fleet.js", "host.js")
)

var commonFiles = []string{"common.css", "format.js", "polling.js", "buttons.js", "events.js", "plots.js"}

// newPage returns the handler of a page that consists of the common files and its own.
func newPage(files ...string) http.HandlerFunc {
	build := sync.OnceValues(func() (page, policy string) {
		parts := map[string]string{}
		for _, name := range slices.Concat(commonFiles, files) {
			text, err := pageFiles.ReadFile("page/" + name)
			if err != nil {
				panic(err)
			}
			parts[path.Ext(name)] += string(text)
		}
		return pagestyle.Page(parts[".html"], parts[".css"], parts[".js"])
	})
	return func(w http.ResponseWriter, _ *http.Request) {
		page, policy := build()
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", policy)
		io.WriteString(w, page)
	}
}
