package plan_test

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
)

func TestSeededDecisions(t *testing.T) {
	seeds := uint64(14)
	if os.Getenv("RAFT_TEST_FULL") == "1" {
		seeds = 300
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := newModel(t, seed, 1+int(seed%7), int(seed%2*3))
			m.loss = 0.3
			for range 120 {
				m.strike()
				m.tick()
			}
			m.loss = 0
			for _, h := range m.hosts {
				h.isDown = false
			}
			require.NoError(t, m.apply(catalog.Command{Pause: new(false)}))
			m.settle()
		})
	}
}

// strike does what operators, the network and deposed planners do. The catalog may refuse it.
func (m *model) strike() {
	id, table := m.ids()[m.random.IntN(len(m.hosts))], fmt.Sprint("t", m.random.IntN(3))
	switch n := m.random.IntN(60); {
	case n < 5:
		m.hosts[id].isDown = true
	case n < 15:
		m.hosts[id].isDown = false
	case n < 16 && len(m.hosts) < 9:
		m.addHost()
	case n < 17:
		_ = m.apply(catalog.Command{Retire: id})
	case n < 22:
		_ = m.create(table, 1+m.random.IntN(6))
	case n < 24:
		_ = m.apply(catalog.Command{Drop: table})
	case n < 26:
		_ = m.apply(catalog.Command{Pause: new(m.random.IntN(4) == 0)})
	case n < 28:
		m.elect()
	case n < 40 && len(m.commands) > 0:
		age := min(len(m.commands)-1, int(3*m.random.ExpFloat64()))
		require.NoError(m.t, m.apply(m.commands[len(m.commands)-1-age]))
	}
}

func TestFurtherHostCausesFewMoves(t *testing.T) {
	for _, size := range []struct{ hosts, zones, shards int }{{3, 0, 16}, {4, 0, 50}, {6, 0, 200}, {6, 3, 120}, {5, 3, 60}} {
		t.Run(fmt.Sprintf("%+v", size), func(t *testing.T) {
			m := newModel(t, 1, size.hosts, size.zones)
			require.NoError(t, m.create("t", size.shards))
			m.settle()
			require.Zero(t, m.moves, "the founders are well chosen")

			m.loss = 0.2
			id := m.addHost()
			m.settle()
			require.GreaterOrEqual(t, m.loads()[id], min(3*size.shards/(size.hosts+1), size.shards/3))
			require.LessOrEqual(t, float64(m.moves), 1.2*float64(m.loads()[id]))
		})
	}
}

func TestDeadHostIsReplacedWithTheFewestMoves(t *testing.T) {
	for _, zones := range []int{0, 3} {
		m := newModel(t, 1, 6, zones)
		require.NoError(t, m.create("t", 60))
		m.settle()
		fewest := m.loads()["h02"]
		m.hosts["h02"].isDown = true
		m.await(func(s admin.FleetStatus) bool { return s.Hosts[1].State == "dead" && s.Tables[0].Healthy == 60 })
		require.NotContains(t, m.voters(), raft.NodeID("h02"))
		require.NoError(t, m.apply(catalog.Command{Retire: "h02"}))
		m.settle()
		require.LessOrEqual(t, float64(m.moves), 1.2*float64(fewest), "with %d zones", zones)
	}
}

func TestMovesUnderWayUseUpTheSlotsOfTheirHost(t *testing.T) {
	m := newModel(t, 1, 3, 0)
	require.NoError(t, m.create("t", 100))
	m.settle()
	id := m.addHost()
	m.await(func(admin.FleetStatus) bool { return m.moves > 0 })
	require.Equal(t, 32, m.moves)
	require.Zero(t, m.planner.Step(m.now, m.survey()).Slots[id])
}

// Each storm only stops the clock of the dead host.
func TestShortStormsDoNotSaveADeadHost(t *testing.T) {
	m := newModel(t, 1, 5, 0)
	require.NoError(t, m.create("t", 10))
	m.settle()
	m.hosts["h04"].isDown = true
	m.await(func(s admin.FleetStatus) bool {
		m.hosts["h05"].isDown = m.now%(deadAfter/2) == 0
		return s.Hosts[3].Replicas == 0
	})
}

func TestVotersOfTheCatalogAreSpreadOverTheZones(t *testing.T) {
	m := newModel(t, 1, 3, 1)
	m.settle()
	for _, zone := range []string{"b", "c", "b", "c"} {
		m.hosts[m.addHost()].zone = zone
		m.settle()
	}
	require.False(t, m.isCrowded(m.voters()), "%v", m.voters())
	require.True(t, slices.Contains(m.voters(), m.leader))
}

func TestLargeTableIsFoundedInParts(t *testing.T) {
	m := newModel(t, 1, 4, 0)
	m.settle()
	require.NoError(t, m.create("t", 1100))
	m.tick()
	attempts := slices.IndexFunc(m.state.Tables["t"].Shards, func(s catalog.Shard) bool { return s.Group == 0 })
	require.Equal(t, 1024, attempts)
	m.settle()
	require.Zero(t, m.moves, "the founders are well chosen")
}

func TestUnknownGroupIsListedBeforeAnyShard(t *testing.T) {
	m := newModel(t, 1, 3, 0)
	require.NoError(t, m.create("t", 150))
	m.settle()
	survey := m.survey()
	for _, report := range survey.Reports {
		for i := range report.Overview.Groups {
			report.Overview.Groups[i].Leader = ""
		}
		report.Overview.Groups = append(report.Overview.Groups, raft.GroupStatus{Group: 7})
	}
	status := m.planner.Step(m.now, survey).Status
	require.Greater(t, status.WaitCount, len(status.Waits))
	require.EqualValues(t, 7, status.Waits[0].Group)
}
