package pagecheck

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// fillMember fills in the form, and returns its button.
func (b *tab) fillMember(id, address, role string) string {
	b.t.Helper()
	b.await(`[%q, %q, %q].map((value, i) => $("#add").elements[i].value = value)`, id, address, role)
	return "#add button"
}

func TestEveryButton(t *testing.T) {
	for role, id := range map[string]string{"leader": "db-1", "follower": "db-2"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3, func(config *raft.Config) { config.ForwardAll = true })
			leader, pressed := c.nodes["db-1"], make(chan raft.NodeID, 1)
			note := func(_ context.Context, member raft.NodeID) error { pressed <- member; return nil }
			b := c.open(id, admin.Action{Name: "flush", Do: note}, admin.Action{Name: "drain", ForMember: true, Do: note})
			b.awaitText(card(id)+" .role", role)
			b.eval(`addEventListener("click", event => (window.pressed ??= new Set()).add(event.target.textContent))`)

			b.click(button("flush"))
			b.awaitText("#notice.done", "flush: done")
			require.Empty(t, <-pressed)
			b.click(button("drain", "db-3"))
			b.awaitText(card("db-3")+" #notice.done", "drain db-3: done")
			require.EqualValues(t, "db-3", <-pressed)

			index := c.propose("the last write")
			b.awaitText(button("backup"), id)
			b.click(button("backup"))
			b.awaitText("#notice.done", "from "+id+". It has every write")
			name, content := b.awaitBackup()
			require.Contains(t, name, id)
			require.Contains(t, content, "the last write")

			b.click(button("snapshot"))
			b.awaitText("#notice.done", id+" has a snapshot")
			b.await(`$("%s .snapshot dd").textContent >= %d`, card(id), index)
			b.click("#dismiss")
			require.Empty(t, b.eval(`$("#notice").checkVisibility()`))

			c.start("db-4", nil)
			b.click("[aria-expanded]")
			b.click(b.fillMember(" db-4", "db-4:7000 ", "learner"))
			b.awaitText("#notice.done", "add db-4: done")
			require.Equal(t, "learner", roleIn(leader.Status(), "db-4"))
			b.awaitButtons(card("db-4"), "drain,remove")
			b.click(b.fillMember("db-4", "db-4:7000", "voter"))
			b.awaitHeadline("Healthy", "4 of 4")
			b.awaitText("#notice.done", "add db-4: done")
			b.click("[aria-expanded]")
			require.Empty(t, b.eval(`$("#add").checkVisibility()`))

			require.Equal(t, "Remove db-4 from the cluster? It then stops.", b.clickAndAnswer(button("remove", "db-4"), false))
			b.awaitCancelled("remove db-4")
			require.Equal(t, "voter", roleIn(leader.Status(), "db-4"))
			b.clickAndAnswer(button("remove", "db-4"), true)
			b.await(`!$(%q)`, card("db-4"))
			b.awaitText("#notice.done", "remove db-4: done")
			require.Empty(t, roleIn(leader.Status(), "db-4"))

			b.awaitButtons(card("db-1"), "drain,remove")
			b.click(button("make leader", "db-3"))
			b.awaitText("#notice.done", "make leader db-3: done")
			b.awaitText("#facts", "db-3 leads")

			b.await(`(span => {
				const picture = value => (span.value = value, span.dispatchEvent(new Event("change")), $("#plot0").toDataURL());
				return picture(600) !== picture(30);
			})($("#span"))`)
			b.checkLayouts("buttons-" + role)
			require.Empty(t, b.eval(`[...document.querySelectorAll("button")].map(e => e.textContent).filter(name => !pressed.has(name)).join()`),
				"buttons that were not pressed")
		})
	}
}

func TestFollowerThatDoesNotForwardSaysWhereToGo(t *testing.T) {
	t.Parallel()
	b := startCluster(t, 3, nil).open("db-2")
	b.expectFailedRequests()
	b.click(button("make leader", "db-3"))
	b.awaitText("#notice.failed", "Use the page of db-1, or set Config.ForwardAll")
	require.NotContains(t, b.eval(`$("#notice").textContent`), ":7000")
}

func TestFailureCoversNothing(t *testing.T) {
	t.Parallel()
	fail := func(context.Context, raft.NodeID) error { return errors.New("out of paper") }
	b := startCluster(t, 1, nil).open("db-1", admin.Action{Name: "print", Do: fail})
	b.expectFailedRequests()
	b.click(button("print"))
	b.awaitText("#notice.failed", "print: out of paper")
	b.await(`$("#notice").getBoundingClientRect().bottom <= $("main").getBoundingClientRect().top`)
	b.click("[aria-expanded]")
	b.click(b.fillMember("db-2", "db-1:7000", "learner"))
	b.awaitText("#notice.failed", "add db-2: raft: ")
	b.checkLayouts("failure")
}

func TestOnlyTheDeadVoterCanBeRemoved(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	b := c.open("db-1")
	c.stop("db-3")
	b.awaitHeadline("Degraded", "2 of 3")
	b.awaitButtons(card("db-1"), "")
	b.awaitButtons(card("db-2"), "make leader")
	b.awaitButtons(card("db-3"), "remove")
}

func TestRefusedRemovalAdvisesRaftctl(t *testing.T) {
	t.Parallel()
	handler := startCluster(t, 3, nil).handler("db-1")
	b := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			http.Error(w, `{"error":"too few are left","code":"needs_force"}`, http.StatusBadRequest)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	b.expectFailedRequests()
	b.awaitButtons(card("db-2"), "make leader,remove")
	b.clickAndAnswer(button("remove", "db-2"), true)
	b.awaitText("#notice.failed", `too few are left. To do it anyway, use "raftctl remove -force".`)
}

func TestAddingAMemberAgainAsksFirst(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	leader, b := c.nodes["db-1"], c.open("db-1")
	b.expectFailedRequests()
	b.click("[aria-expanded]")
	b.awaitText("#add", "Raft address")
	before := leader.Status().ConfigurationIndex
	for _, m := range []struct{ id, address, role, question string }{
		{"db-1", "db-1:7000", "learner", "db-1 is a member already, a voter at db-1:7000. Make it a learner at db-1:7000? It then loses its vote."},
		{"db-3", "bd-3:7000", "voter", "db-3 is a member already, a voter at db-3:7000. Make it a voter at bd-3:7000? Its address then changes."},
	} {
		require.Equal(t, m.question, b.clickAndAnswer(b.fillMember(m.id, m.address, m.role), false))
		b.awaitCancelled("add " + m.id)
	}
	require.Equal(t, before, leader.Status().ConfigurationIndex)
	b.clickAndAnswer(b.fillMember("db-3", "db-3:7000", "learner"), true)
	b.awaitText("#notice.done", "add db-3: done")
	require.Equal(t, "learner", roleIn(leader.Status(), "db-3"))
	b.awaitText(card("db-3")+" .role", "learner")
}

func TestMemberThatThePageHasNotSeenKeepsItsVote(t *testing.T) {
	for _, id := range []string{"db-1", "db-2"} { // db-2 does not forward
		t.Run(id, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 2, nil)
			c.start("db-3", nil)
			leader, handler := c.nodes["db-1"], c.handler(id)
			overtake := sync.OnceValue(func() error { return leader.AddVoter(t.Context(), raft.Member{ID: "db-3", Address: "db-3:7000"}) })
			b := open(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodPost || overtake() == nil {
					handler.ServeHTTP(w, r)
				}
			}))
			b.expectFailedRequests()
			b.click("[aria-expanded]")
			require.Contains(t, b.clickAndAnswer(b.fillMember("db-3", "db-3:7000", "learner"), false), "a member already")
			require.Equal(t, "voter", roleIn(leader.Status(), "db-3"))
			b.awaitCancelled("add db-3")
			b.clickAndAnswer("#add button", true)
			b.awaitText("#notice.done", "add db-3: done")
			require.Equal(t, "learner", roleIn(leader.Status(), "db-3"))
		})
	}
}

func TestRemovalOfTheServingNodeSaysWhatFollows(t *testing.T) {
	t.Parallel()
	b := startCluster(t, 3, nil).open("db-1")
	question := b.clickAndAnswer(button("remove", "db-1"), true)
	for _, consequence := range []string{"hands over leadership", "no other voter may fail", "the page of another member"} {
		require.Contains(t, question, consequence)
	}
	b.awaitHeadline("Unknown", "db-1 is no member any more")
	b.awaitText("#notice.done", "remove db-1: done")
	b.awaitText("#notice.done", "the page of another member")
}
