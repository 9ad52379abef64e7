package pagecheck

import (
	"flag"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

var groups = flag.Int("groups", 300, "how many groups TestPageOfManyGroups has")

func TestPageOfManyGroups(t *testing.T) {
	hosts := testhosts.Start(t, raft.Config{ElectionTimeout: 2 * time.Second})
	handler := admin.HostHandler(hosts.ByID["a"], admin.Options{})
	hosts.Found(1, *groups-1)
	hosts.Found(math.MaxUint64, 1)
	last, all := fmt.Sprint(uint64(math.MaxUint64)), fmt.Sprintf("%d of %[1]d groups", *groups)
	b := open(t, serve(t, handler.ServeHTTP))
	b.awaitHeadline("Healthy", all)
	b.await(`/^[\d,]+ asleep$/.test($("#legend").textContent) && $("#rows").rows.length === 100 && !$("#actions button")`)
	b.checkLayouts("many-healthy")

	hosts.Network.Isolate("c")
	b.awaitHeadline("Degraded", all+" need attention")
	b.awaitText(".down h2", "c")
	node, _ := hosts.ByID["a"].Node(math.MaxUint64)
	require.NoError(t, node.Stop(t.Context()))
	b.awaitText("#rows tr", last+"stopped")
	b.checkLayouts("many-degraded")
	b.eval(`$("#only").value = "stopped"`)
	b.await(`$("#rows").rows.length === 1`)
	require.Equal(t, b.address+"groups/"+last+"/", b.eval(`$("#rows a").href`))

	b.eval(`$("#open input").value = "<b>"`)
	b.click("#open button")
	b.awaitText("#notice.failed", "no replica of group <b>")
	b.eval(`$("#open input").value = " 0217"`)
	b.follow(`$("#open button").click()`)
	b.awaitText("#way", "group 217")
	b.awaitHeadline("Degraded", "2 of 3")
}

func TestPageOfTheShardedStore(t *testing.T) {
	b := open(t, startProgram(t, "./examples/sharded_kv"))
	b.awaitButtons(card("host4"), "stop,wipe")
	b.awaitHeadline("Healthy", "")
	b.checkLayouts("sharded-healthy")
	b.click(button("stop", "host2"))
	b.awaitText("#advice", "Start or reconnect host2.")
	b.awaitText("#rows tr", "host2 does not answer")
	b.awaitText("#events", "lose peer (host2)")
	b.checkLayouts("sharded-degraded")
	b.click(button("start", "host2"))
	b.awaitHeadline("Healthy", "")
	b.clickAndAnswer(button("wipe", "host2"), true)
	b.awaitText("#notice.done", "wipe host2")

	b.click(button("drain"))
	b.awaitText(card("host1"), "drainingleads 0 ")
	b.click(button("undrain"))
	b.awaitButtons("#actions", "drain")

	b.follow(`$("#diagram").onclick({offsetX: 5, offsetY: 5})`)
	b.awaitText("#way", "group 1")
	b.awaitHeadline("Healthy", "4 of 4")
	b.screenshot("sharded-group")
	b.follow(`$("#way a").click()`)
	b.awaitText("#facts", "as host1 sees it")
}

// follow evaluates an expression that leaves the page, and waits for the next one.
func (b *tab) follow(expression string) {
	b.t.Helper()
	before := b.eval("location.href")
	b.eval(expression)
	eventually(b.t, "another page is open", func() bool {
		now, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("location.href")) // it fails between two pages
		return err == nil && now != before
	})
}

func TestButtonsStopStartAndDeleteAReplica(t *testing.T) {
	hosts := testhosts.Start(t, raft.Config{ElectionTimeout: 2 * time.Second})
	hosts.Found(1, 2)
	b := open(t, serve(t, admin.HostHandler(hosts.ByID["a"], admin.Options{AllowChanges: true, AllowDelete: true}).ServeHTTP))
	b.awaitHeadline("Healthy", "2 of 2")
	b.awaitText("#rows tr", "a b c")
	b.eval(`$("#open").elements.group.value = "2", $("#open").oninput(), true`)
	require.Contains(t, b.clickAndAnswer(button("stop replica"), true), "Group 2")
	b.awaitText("#rows tr", "2stopped")
	b.checkLayouts("host-replica")
	b.click(button("start replica"))
	b.awaitHeadline("Healthy", "2 of 2")
	b.clickAndAnswer(button("delete replica"), false)
	b.clickAndAnswer(button("delete replica"), true)
	eventually(t, "the replica is gone", func() bool { return hosts.ByID["a"].Status().Groups == 1 })
}
