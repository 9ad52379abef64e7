package pagecheck

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// build returns the executable of a command of the main module.
func build(t *testing.T, command string) string {
	dir := t.TempDir()
	build := exec.Command("go", "build", "-o", dir, command)
	build.Dir = "../../.."
	output, err := build.CombinedOutput()
	require.NoError(t, err, "%s", output)
	return filepath.Join(dir, filepath.Base(command))
}

// startExample runs three_node_cluster and returns the address that it prints.
func startExample(t *testing.T) string {
	return startProgram(t, "./examples/three_node_cluster", "-no-tour")
}

func startProgram(t *testing.T, command string, flags ...string) string {
	program, dir := build(t, command), t.TempDir()
	printed := regexp.MustCompile(`http://127\.0\.0\.1:\d+/`)
	_, port, err := net.SplitHostPort(testenv.FreeAddresses(strings.Split("abcdefghijklmnop", "")...)["a"]) // as many as any example takes
	require.NoError(t, err)
	example := exec.Command(program, append(flags, "-base-port", port)...)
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
	t.Fatal("the example prints no address")
	return ""
}

const (
	leaderButtons   = "stop,freeze,cut off,wipe,remove"
	followerButtons = "stop,freeze,cut off,wipe,make leader,remove"
)

// healthyMember waits until all three nodes are ready, and returns one that has the role.
func (b *tab) healthyMember(role string) string {
	b.t.Helper()
	b.awaitHeadline("Healthy", "3 of 3")
	return b.await(`$(".member.%s")?.dataset.id`, role)
}

func TestExampleButtonsOfMembers(t *testing.T) {
	for role, buttons := range map[string]string{"leader": leaderButtons, "follower": followerButtons} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			b := open(t, startExample(t))
			b.awaitButtons(".member."+role, buttons)
			for _, c := range []struct{ fault, remedy, says, buttons string }{
				{"freeze", "thaw", "frozen", "stop,thaw,wipe,remove"},
				{"cut off", "reconnect", "Not ready", "stop,reconnect,wipe,remove"},
				{"stop", "start", "stopped", "start,wipe,remove"},
			} {
				id := b.healthyMember(role)
				b.click(button(c.fault, id))
				b.awaitHeadline("Degraded", "2 of 3")
				b.awaitText("#advice", id)
				b.awaitText(card(id), c.says)
				b.awaitButtons(card(id), c.buttons)
				b.await(`$(".leader:not(%s)")`, card(id))
				b.awaitText("#events", id+c.fault+": a button was pressed")
				b.screenshot(role + "-" + c.fault)
				b.click(button(c.remedy, id))
			}

			id := b.healthyMember(role)
			require.Contains(t, b.clickAndAnswer(button("wipe", id), false), id+": Delete")
			b.awaitCancelled("wipe " + id)
			before := b.status().ConfigurationIndex
			b.clickAndAnswer(button("wipe", id), true)
			eventually(t, "the wiped node votes again", func() bool {
				s := b.status()
				return s.ConfigurationIndex > before && s.CommitIndex >= s.ConfigurationIndex && roleIn(s, id) == "voter"
			})

			b.do(chromedp.Reload())
			id = b.healthyMember(role)
			b.clickAndAnswer(button("remove", id), true)
			b.awaitHeadline("Healthy", "2 of 2")
			b.awaitText("#facts", "2 of 2 answering")
			b.awaitText(card(id), "not a member")
			b.awaitButtons(card(id), "start,wipe")
			b.screenshot(role + "-removed")
			b.click(button("start", id))

			id = b.healthyMember("follower")
			b.click(button("make leader", id))
			b.awaitText("#facts", id+" leads")
			b.awaitText("#events", "follow leader ("+id+"): it leads")
		})
	}
}

func TestExampleFromHealthyToDownAndBack(t *testing.T) {
	t.Parallel()
	b := open(t, startExample(t))
	b.healthyMember("leader")
	b.awaitLeaderBand()
	b.await(`parseFloat($("#plots b").textContent) > 0`)
	b.checkLayouts("healthy")
	b.click(button("propose"))
	b.awaitText("#notice.done", "propose: done")
	b.click(button("backup"))
	_, content := b.awaitBackup()
	require.Contains(t, content, "deposit 1 coin")
	b.click("#dismiss")

	leader := b.healthyMember("leader")
	b.do(chromedp.Click(chromedp.CSS(button("stop", leader))))
	b.awaitText(".down h2", leader)
	b.awaitHeadline("Degraded", "2 of 3")
	b.checkLayouts("degraded")
	b.do(chromedp.Focus(chromedp.CSS(button("start", leader))), chromedp.KeyEvent("\r"))
	b.awaitHeadline("Healthy", "3 of 3")
	require.Equal(t, "start "+leader, b.eval(`document.activeElement.ariaLabel`), "the focus survives refreshes")
	b.do(chromedp.KeyEvent("\r"))
	require.Equal(t, "done", b.eval(`$("#notice").className`), "a button that is off does nothing")

	b.expectFailedRequests()
	b.click(button("stop", "node1"))
	b.click(button("stop", "node2"))
	b.awaitHeadline("Down", "1 of 3")
	b.awaitText("#advice", "node1")
	b.awaitButtons("#actions", "snapshot,backup")
	b.checkLayouts("down")
	b.click(button("stop", "node3"))
	b.awaitHeadline("Down", "no node runs")
	b.do(chromedp.Reload())
	b.awaitButtons(card("node1"), "start,wipe")
	b.click(button("start", "node2"))
	b.click(button("start", "node3"))
	b.awaitHeadline("Degraded", "2 of 3")
}

func TestRaftctlWorksWithTheExample(t *testing.T) {
	t.Parallel()
	program, b := build(t, "./cmd/raftctl"), open(t, startExample(t))
	raftctl := func(args ...string) string {
		output, err := exec.Command(program, append(args, "-addr", b.address)...).CombinedOutput()
		require.NoError(t, err, "%v: %s", args, output)
		return string(output)
	}
	id := b.healthyMember("follower")
	require.Contains(t, raftctl("members"), id)
	require.Contains(t, raftctl("status"), "leader")
	require.Contains(t, raftctl("events"), "become leader")
	require.Contains(t, raftctl("backup", filepath.Join(t.TempDir(), "backup")), "intact")
	raftctl("remove", id)
	b.awaitHeadline("Healthy", "2 of 2")
	require.NotContains(t, raftctl("members"), id)
}

func TestExampleStartsANodeThatWasRemovedWhileStopped(t *testing.T) {
	t.Parallel()
	b := open(t, startExample(t))
	b.healthyMember("leader")
	b.click(button("stop", "node1"))
	b.awaitHeadline("Degraded", "2 of 3")
	b.clickAndAnswer(button("remove", "node1"), true)
	b.awaitHeadline("Healthy", "2 of 2")
	b.click(button("start", "node1"))
	b.awaitHeadline("Healthy", "3 of 3")
}
