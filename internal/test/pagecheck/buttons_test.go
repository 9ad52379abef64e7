package pagecheck

import (
	"context"
	"errors"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

func (b *tab) submitMember(id, address, role string) {
	b.t.Helper()
	b.await(`[%q, %q, %q].map((value, i) => $("#add").elements[i].value = value)`, id, address, role)
	b.click("#add button")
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
			b.submitMember(" db-4", "db-4:7000 ", "learner")
			b.awaitText("#notice.done", "add db-4: done")
			require.Equal(t, "learner", roleIn(leader.Status(), "db-4"))
			b.awaitButtons(card("db-4"), "drain,remove")
			b.submitMember("db-4", "db-4:7000", "voter")
			b.awaitHeadline("Healthy", "4 of 4")
			b.awaitText("#notice.done", "add db-4: done")
			b.click("[aria-expanded]")
			require.Empty(t, b.eval(`$("#add").checkVisibility()`))

			require.Equal(t, "Remove db-4 from the cluster?", b.clickAndAnswer(button("remove", "db-4"), false))
			require.Equal(t, "add db-4: done", b.eval(`$("#outcome").textContent`))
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
	b.submitMember("db-2", "db-1:7000", "learner")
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
			http.Error(w, `{"error":"use ?force=true to do it anyway"}`, http.StatusBadRequest)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	b.expectFailedRequests()
	b.awaitButtons(card("db-2"), "make leader,remove")
	b.clickAndAnswer(button("remove", "db-2"), true)
	b.awaitText("#notice.failed", `use "raftctl remove -force" to do it anyway`)
}
