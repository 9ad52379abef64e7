package pagecheck

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// startExample runs three_node_cluster and returns the address that it prints.
func startExample(t *testing.T) string {
	dir := t.TempDir()
	build := exec.Command("go", "build", "-o", dir, "./examples/three_node_cluster")
	build.Dir = "../.."
	output, err := build.CombinedOutput()
	require.NoError(t, err, "%s", output)
	printed := regexp.MustCompile(`http://127\.0\.0\.1:\d+/`)
	for range 20 { // a port may be taken
		example := exec.Command(filepath.Join(dir, "three_node_cluster"), "-no-tour", "-base-port", fmt.Sprint(15000+rand.IntN(4990)))
		example.Env, example.Stderr = append(os.Environ(), "TMPDIR="+dir), os.Stderr
		out, err := example.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, example.Start())
		t.Cleanup(func() {
			example.Process.Kill()
			example.Wait()
		})
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if address := printed.FindString(lines.Text()); address != "" {
				go io.Copy(io.Discard, out)
				return address
			}
		}
	}
	t.Fatal("the example prints no address")
	return ""
}

func button(words ...string) string {
	return fmt.Sprintf("button[aria-label=%q]", strings.Join(words, " "))
}

func TestAnotherMemberLeadsAfterStop(t *testing.T) {
	b := open(t, startExample(t))
	leader := b.await(`$(".leader")?.dataset.id`)
	b.awaitLeaderBand()
	b.checkLayouts("3")

	b.do(chromedp.Click(chromedp.CSS(button("stop", leader))))
	b.awaitText(".down h2", leader)
	b.await(`(id => id !== %q && $("h1").textContent === id + " leads")($(".leader")?.dataset.id)`, leader)
	b.awaitText("#events", "a button was pressed → stop")
	b.awaitText("#events", "become leader")
	b.await(`parseFloat($("#plots b").textContent) > 0`)
	b.checkLayouts("3-one-down")

	b.do(chromedp.Focus(chromedp.CSS(button("start", leader))), chromedp.KeyEvent("\r"))
	b.awaitText("#facts", "3 of 3")
	require.Equal(t, "start "+leader, b.eval(`document.activeElement.ariaLabel`), "the focus survives refreshes")

	b.expectFailedRequests()
	b.click(button("thaw", "node1"))
	b.awaitText("#notice.failed", "node1 is not frozen")
	for _, id := range []string{"node1", "node2", "node3"} {
		b.click(button("stop", id))
	}
	b.awaitText("#facts", "0 of 3")
	b.do(chromedp.Reload())
	b.click(button("start", "node2"))
	b.click(button("start", "node3"))
	b.awaitText("h1", " leads")
}
