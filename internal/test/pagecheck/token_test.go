package pagecheck

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/admin"
)

// A headless browser cannot ask for the password, so it is in the first address.
func TestPageWorksWithTheTokenAsPassword(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	b := newTab(t, serve(t, admin.Handler(c.nodes["db-1"], admin.Options{AllowChanges: true, Token: "secret"}).ServeHTTP))
	b.do(chromedp.Navigate(strings.Replace(b.address, "://", "://me:secret@", 1)))
	b.awaitHeadline("Healthy", "")
	c.propose("the last write")
	b.click(button("snapshot"))
	b.awaitText("#events", "snapshot")
	b.click(button("backup"))
	_, content := b.awaitBackup()
	require.Contains(t, content, "the last write")
}
