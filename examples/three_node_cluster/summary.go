package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"

	"github.com/raft/raft"
)

// serveCluster answers with the statuses of the members.
func (c *cluster) serveCluster(w http.ResponseWriter, _ *http.Request) {
	reply(w, http.StatusOK, slices.DeleteFunc(c.statuses(), func(m raft.MemberStatus) bool { return m.Member.Role == 0 }))
}

// serveSummary answers with the summary of the best node, and with a card for every node. A removed node
// keeps its card, because the card has the button that starts it again.
func (c *cluster) serveSummary(w http.ResponseWriter, r *http.Request) {
	source, runs := c.bestOrStopped()
	answer := httptest.NewRecorder()
	source.admin.ServeHTTP(answer, r)
	var summary map[string]any
	if err := json.Unmarshal(answer.Body.Bytes(), &summary); err != nil {
		reply(w, http.StatusInternalServerError, map[string]string{"error": err.Error()})
		return
	}
	summary["members"], summary["disabled"] = c.statuses(), c.disabledButtons()
	if cut := c.cutOffNodes(); cut != "" && summary["state"] == "down" { // a node cannot tell them from stopped ones
		summary["headline"], summary["advice"] = "no write commits, with "+cut+" cut off", "Reconnect "+cut+"."
		if slices.ContainsFunc(c.statuses(), func(m raft.MemberStatus) bool { return m.Err != nil && m.Member.Role == raft.Voter }) {
			summary["advice"] = "Reconnect " + cut + ", and start or thaw the voters that do not answer."
		}
	}
	if !runs {
		summary["state"], summary["headline"], summary["advice"] = "down", "no node runs", "Start or thaw a majority of the voters."
	}
	reply(w, answer.Code, summary)
}

// cutOffNodes lists the nodes that run and are cut off.
func (c *cluster) cutOffNodes() string {
	var ids []string
	for _, m := range c.statuses() {
		if m.Err == nil && c.faults.of(c.peers[m.Member.ID]) == cutOff {
			ids = append(ids, string(m.Member.ID))
		}
	}
	return strings.Join(ids, ", ")
}

// bestOrStopped returns the best node or, if none answers, one that is stopped or frozen.
func (c *cluster) bestOrStopped() (m *member, runs bool) {
	if m := c.bestNode(); m != nil {
		return m, true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.latest[c.ids[0]], false
}

// disabledButtons lists for each action the nodes whose button is off, removed ones included.
func (c *cluster) disabledButtons() map[string][]raft.NodeID {
	disabled := map[string][]raft.NodeID{}
	for _, action := range c.options.Actions {
		ids := c.ids
		if !action.ForMember {
			ids = []raft.NodeID{""}
		}
		disabled[action.Name] = slices.DeleteFunc(slices.Clone(ids), action.Enabled)
	}
	return disabled
}
