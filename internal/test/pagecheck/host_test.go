package pagecheck

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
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
	b.await(`/^[\d,]+ asleep$/.test($("#legend").textContent) && $("#rows").rows.length === 100 && !$("#actions button") && $("#fleet").hidden`)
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
	b.awaitText("#advice", "No answer from host2")
	b.awaitText("#rows tr", "host2 does not answer")
	b.awaitText("#events", "lose peer (host2)")
	b.checkLayouts("sharded-degraded")
	b.click(button("stop", "host3"))
	b.awaitText("#rows tr", "leaderless")
	b.awaitText("#rows tr", "host3")
	b.awaitText(".readiness", "host3")
	b.checkLayouts("sharded-leaderless")
	b.await(`[...document.querySelectorAll("td, .readiness")].every(e => e.offsetHeight < 5 * parseFloat(getComputedStyle(e).lineHeight))`)
	b.click(button("start", "host3"))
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
	require.Contains(t, b.clickAndAnswer(button("stop replica"), true), "Group 2: Stop its replica on a?")
	b.awaitText("#notice.done", "group 2: stop replica: done")
	b.awaitText("#rows tr", "2stopped")
	b.checkLayouts("host-replica")
	b.click(button("start replica"))
	b.awaitText("#notice.done", "group 2: start replica: done")
	b.awaitHeadline("Healthy", "2 of 2")
	require.Contains(t, b.clickAndAnswer(button("delete replica"), false), "does not return by itself")
	b.awaitCancelled("group 2: delete replica")
	require.Equal(t, 2, hosts.ByID["a"].Status().Groups)
	node, _ := hosts.ByID["b"].Node(2)
	eventually(t, "b leads", func() bool {
		leader, ok := hosts.ByID[cmp.Or(node.Leader().Leader, "b")].Node(2)
		return node.Leader().IsSelf || ok && leader.TransferLeadership(t.Context(), "b") == nil
	})
	b.clickAndAnswer(button("delete replica"), true)
	b.awaitText("#notice.done", "add a to the group again")
	require.Equal(t, 1, hosts.ByID["a"].Status().Groups)
	b.awaitText("#advice", "add the host again")

	b = open(t, serve(t, admin.HostHandler(hosts.ByID["b"], admin.Options{AllowChanges: true}).ServeHTTP)+"groups/2/")
	b.expectFailedRequests()
	b.awaitText("#advice", "add it again")
	b.awaitText(card("a")+" .role", "no data")
	b.click("[aria-expanded]")
	require.Contains(t, b.clickAndAnswer(b.fillMember("a", "a:1", "voter"), true), "Group 2: a is a member already")
	b.awaitText("#notice.done", "group 2: add a: done")
	b.awaitHeadline("Healthy", "3 of 3")
}

func TestPageOfAGroupNamesIt(t *testing.T) {
	t.Parallel()
	hosts := testhosts.Start(t, raft.Config{ElectionTimeout: time.Second})
	hosts.Found(7, 1)
	b := open(t, serve(t, admin.HostHandler(hosts.ByID["a"], admin.Options{AllowChanges: true}).ServeHTTP)+"groups/7/")
	b.awaitHeadline("Healthy", "3 of 3")
	require.Contains(t, b.clickAndAnswer(button("remove", "b"), false), "Group 7: Remove b from the group? Its replica then stops.")
	b.awaitCancelled("group 7: remove b")
	b.click(button("snapshot"))
	b.awaitText("#notice.done", "group 7: snapshot")

	node, _ := hosts.ByID["a"].Node(7)
	require.NoError(t, node.Stop(t.Context()))
	b.awaitHeadline("Down", "the replica on a has stopped")
	b.awaitText(card("a")+" .role", "stopped")
	b.checkLayouts("group-stopped")
	b.expectFailedRequests()
	require.NoError(t, hosts.ByID["a"].Delete(t.Context(), 7))
	b.awaitHeadline("Unknown", "no replica of the group")
}

func TestRowsFollowTheGroupsWhileALinkIsHeld(t *testing.T) {
	t.Parallel()
	hosts := testhosts.Start(t, raft.Config{ElectionTimeout: time.Second})
	hosts.Found(1, 110) // more than the table has rows
	b := open(t, serve(t, admin.HostHandler(hosts.ByID["a"], admin.Options{}).ServeHTTP))
	b.awaitHeadline("Healthy", "110 of 110")
	stop := func(group raft.GroupID) {
		node, _ := hosts.ByID["a"].Node(group)
		require.NoError(t, node.Stop(t.Context()))
	}
	const row = `(n => $("#rows").rows[n]?.cells[0].textContent + " " + $("#rows").rows[n]?.cells[1].textContent)`
	stop(1)
	stop(2)
	b.await(`%s(0) === "1 stopped" && %[1]s(1) === "2 stopped"`, row)
	b.do(chromedp.EmulateViewport(1400, 1200))
	b.eval(`$("#rows tr:nth-child(2) a").focus()`)
	b.pointAt(`$("#rows a")`)
	b.await(`$("#rows a:hover")`)

	b.eval(`$("#only").value = "stopped"`)
	stop(110)
	b.await(`%s(2) === "110 stopped" && $("#rows").rows.length === 3`, row)
	_, err := hosts.ByID["a"].Create(t.Context(), 1, nil)
	require.NoError(t, err)
	b.await(`/^1 (awake|asleep)$/.test(%s(0))`, row)
	b.pointAt(`$("h1")`)
	require.NoError(t, hosts.ByID["a"].Delete(t.Context(), 2))
	b.await(`%s(1) === "2 deleted" && document.activeElement.textContent === "2"`, row)

	b.eval(`document.activeElement.blur()`)
	b.await(`%s(0) === "110 stopped" && $("#rows").rows.length === 1`, row)
	b.pointAt(`$("#diagram")`)
	b.await(`/^group 1: (awake|asleep)$/.test($("#diagram").title)`)
	stop(1)
	b.await(`$("#diagram").title === "group 1: stopped"`)
}

// pointAt moves the mouse into the top left corner of an element.
func (b *tab) pointAt(element string) {
	b.t.Helper()
	var x, y float64
	_, err := fmt.Sscan(b.eval(`(box => box.x + " " + box.y)(`+element+`.getBoundingClientRect())`), &x, &y)
	require.NoError(b.t, err)
	_, err = chromedp.Call(b.ctx, input.DispatchMouseEvent, input.DispatchMouseEventParams{Type: "mouseMoved", X: x + 3, Y: y + 3})
	require.NoError(b.t, err)
}
