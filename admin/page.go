package admin

import (
	_ "embed"
	"io"
	"net/http"
	"sync"

	"github.com/raft/raft/internal/pagestyle"
)

var (
	//go:embed page.html
	pageHTML string
	//go:embed page.css
	pageCSS string
	//go:embed page_history.js
	pageHistoryJS string
	//go:embed page_members.js
	pageMembersJS string
	//go:embed page_buttons.js
	pageButtonsJS string
	//go:embed page_backup.js
	pageBackupJS string
	//go:embed page.js
	pageJS string
)

var livePage = sync.OnceValues(func() (page, policy string) {
	return pagestyle.Page(pageHTML, pageCSS, pageHistoryJS+pageMembersJS+pageButtonsJS+pageBackupJS+pageJS)
})

// servePage serves the live page. The page is the same for every node, and fetches its data itself.
func servePage(w http.ResponseWriter, _ *http.Request) {
	page, policy := livePage()
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", policy)
	io.WriteString(w, page)
}
