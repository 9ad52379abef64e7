package pagecheck

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/internal/test/testhosts"
)

func TestPageOfAWitness(t *testing.T) {
	c := startCluster(t, 2, func(config *raft.Config) { config.Witness = config.ID == "db-3" })
	c.start("db-3", nil)
	require.NoError(t, c.nodes["db-1"].AddVoter(t.Context(), raft.Member{ID: "db-3", Address: "db-3:7000"}))
	require.NoError(t, c.nodes["db-1"].RetainLog(t.Context(), 2))
	b := c.open("db-3")
	b.awaitText(card("db-3"), "witness, keeps ")
	b.awaitText(card("db-1"), "retains from 2")
	b.awaitButtons(card("db-3"), "remove")
	b.awaitButtons("#actions", "add member")
	b.awaitText(card("db-3")+" .role", "witness")
	require.Contains(t, b.clickAndAnswer(button("remove", "db-2"), false), "The state then has one copy, on db-1")

	c.stop("db-2")
	b.awaitHeadline("Degraded", "the state has one copy")
	b.awaitText("#facts", "one copy for ")
	b.checkLayouts("witness")
}

func TestPageOfAHostWithWitnesses(t *testing.T) {
	hosts := testhosts.StartWithWitness(t, raft.Config{ElectionTimeout: time.Second})
	hosts.Found(1, 2)
	b := open(t, serve(t, admin.HostHandler(hosts.ByID["c"], admin.Options{}).ServeHTTP))
	b.awaitHeadline("Healthy", "2 of 2")
	b.awaitText(card("c"), "witness of 2, keeps ")
	b.awaitText("#rows tr", "(witness)")

	b = open(t, serve(t, admin.HostHandler(hosts.ByID["a"], admin.Options{}).ServeHTTP))
	hosts.Network.Isolate("b")
	b.awaitText("#facts", "2 with one copy, for up to ")
	b.awaitText("#rows tr", "one copy for ")
	b.checkLayouts("host-witness")
}
