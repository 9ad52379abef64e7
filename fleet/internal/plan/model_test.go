package plan_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/fleet/internal/plan"
	"github.com/raft/raft/placement"
)

const deadAfter = 10 * time.Second

// model is a fleet without Raft. It carries out the decisions of a real planner on a real catalog, and checks each.
type model struct {
	t      *testing.T
	random *rand.Rand
	zones  int
	loss   float64 // the share of decisions that are not carried out, or only later

	state  *catalog.State
	index  raft.Index
	hosts  map[raft.NodeID]*host
	groups map[raft.GroupID]*group

	leader        raft.NodeID
	planner, twin *plan.Planner
	now           time.Duration     // since the election
	commands      []catalog.Command // of all planners so far
	moves         int
}

type host struct {
	zone      string
	role      raft.MemberRole // in the catalog
	isDown    bool
	silentFor time.Duration // as long as this planner can have missed it
}

type group struct {
	voters   []raft.NodeID // none until it is founded
	holders  map[raft.NodeID]bool
	move     placement.Move // that is under way
	isClosed bool
}

func newModel(t *testing.T, seed uint64, hosts, zones int) *model {
	m := &model{t: t, random: rand.New(rand.NewPCG(seed, 0)), zones: zones, state: new(catalog.State), hosts: map[raft.NodeID]*host{}, groups: map[raft.GroupID]*group{}}
	for range hosts {
		m.addHost()
	}
	for _, id := range m.ids()[:min(hosts, 3)] {
		m.hosts[id].role = raft.Voter
	}
	return m
}

func (m *model) ids() []raft.NodeID { return slices.Sorted(maps.Keys(m.hosts)) }

func (m *model) where(matches func(*host) bool) []raft.NodeID {
	return slices.DeleteFunc(m.ids(), func(id raft.NodeID) bool { return !matches(m.hosts[id]) })
}

func (m *model) up(ids []raft.NodeID) []raft.NodeID {
	return slices.DeleteFunc(slices.Clone(ids), func(id raft.NodeID) bool { return m.hosts[id].isDown })
}

func (m *model) voters() []raft.NodeID {
	return m.where(func(h *host) bool { return h.role == raft.Voter })
}

// leaderOf returns "" if no majority is up.
func (m *model) leaderOf(voters []raft.NodeID) raft.NodeID {
	if up := m.up(voters); 2*len(up) > len(voters) {
		return up[0]
	}
	return ""
}

func (m *model) addHost() raft.NodeID {
	id, h := raft.NodeID(fmt.Sprintf("h%02d", len(m.hosts)+1)), &host{role: raft.Learner}
	if m.zones > 0 {
		h.zone = fmt.Sprint("zone", len(m.hosts)%m.zones)
	}
	m.hosts[id] = h
	return id
}

func (m *model) happens() bool { return m.random.Float64() >= m.loss }

func (m *model) loads() map[raft.NodeID]int {
	loads := map[raft.NodeID]int{}
	for _, t := range m.state.Tables {
		for _, shard := range t.Shards {
			members := shard.Hosts
			if g := m.groups[shard.Group]; g != nil && m.leaderOf(g.voters) != "" {
				members = g.members()
			}
			for _, id := range members {
				loads[id]++
			}
		}
	}
	return loads
}

func (g *group) members() []raft.NodeID {
	if g.move.To.ID == "" {
		return g.voters
	}
	return append(slices.Clone(g.voters), g.move.To.ID)
}

// apply commits a command, and checks what no command may do.
func (m *model) apply(c catalog.Command) error {
	c.Random, m.index = m.random.Uint64(), m.index+1
	before := m.state
	after, err := before.Apply(m.index, &c)
	for name, t := range before.Tables {
		if after.Tables[name] == nil {
			require.Equal(m.t, catalog.Dropping, t.Stage, "table %s is gone", name)
			continue
		}
		for i, was := range t.Shards {
			if is := after.Tables[name].Shards[i]; was.IsActive && (!is.IsActive || is.Group != was.Group || after.IsDeleted(was.Group)) {
				require.Failf(m.t, "an active shard has changed", "%+v is %+v after %+v", was, is, c)
			}
		}
	}
	for id := range m.groups {
		require.False(m.t, before.IsDeleted(id) && !after.IsDeleted(id), "group %d has returned", id)
	}
	for id, h := range before.Hosts {
		require.GreaterOrEqual(m.t, after.Hosts[id].Stage, h.Stage)
	}
	m.state = after
	return err
}

// work is what hosts and groups do by themselves in one second.
func (m *model) work() {
	for id, h := range m.hosts {
		h.isDown = h.isDown || m.state.Hosts[id].Stage == catalog.Retired // it is turned off
	}
	for _, name := range slices.Sorted(maps.Keys(m.state.Tables)) {
		t := m.state.Tables[name]
		for _, shard := range t.Shards {
			if shard.Group == 0 || !m.happens() {
				continue
			}
			if m.groups[shard.Group] == nil {
				m.groups[shard.Group] = &group{holders: map[raft.NodeID]bool{}}
			}
			switch g := m.groups[shard.Group]; {
			case g.voters == nil && t.Stage != catalog.Dropping:
				for _, id := range m.up(shard.Hosts) {
					g.holders[id] = true
				}
				if len(m.up(shard.Hosts)) == len(shard.Hosts) {
					g.voters = shard.Hosts
				}
			case m.leaderOf(g.voters) == "":
			case g.move.To.ID != "" && !m.hosts[g.move.To.ID].isDown:
				g.voters, g.move = slices.Sorted(slices.Values(without(g.members(), g.move.From))), placement.Move{}
			default:
				g.isClosed = t.Stage == catalog.Dropping && shard.IsActive
			}
		}
	}
	for id, g := range m.groups {
		if m.state.IsDeleted(id) {
			maps.DeleteFunc(g.holders, func(id raft.NodeID, _ bool) bool { return !m.hosts[id].isDown })
		}
	}
}

func without(ids []raft.NodeID, id raft.NodeID) []raft.NodeID {
	return slices.DeleteFunc(slices.Clone(ids), func(other raft.NodeID) bool { return other == id })
}

func (m *model) survey() plan.Survey {
	s := plan.Survey{Catalog: m.state, Leader: raft.Status{ID: m.leader, AppliedIndex: m.index}, Reports: map[raft.NodeID]*plan.Report{}}
	groups := slices.Sorted(maps.Keys(m.groups))
	for _, id := range m.ids() {
		h := m.hosts[id]
		if h.role != 0 {
			s.Leader.Members = append(s.Leader.Members, raft.Member{ID: id, Address: string(id), Role: h.role})
		}
		if h.isDown || m.state.Hosts[id].Stage == catalog.Retired {
			continue
		}
		r := &plan.Report{Overview: raft.HostOverview{Address: string(id), Zone: h.zone}, Replicas: map[raft.GroupID]plan.Replica{}}
		r.Overview.Groups = []raft.GroupStatus{{Group: admin.FleetCatalog, Leader: m.leader}}
		for _, number := range groups {
			if g := m.groups[number]; g.holders[id] {
				r.Overview.Groups, r.Replicas[number] = append(r.Overview.Groups, m.statusOf(number, id)), plan.Replica{HasEnded: g.isClosed}
			}
		}
		s.Reports[id] = r
	}
	return s
}

func (m *model) statusOf(number raft.GroupID, id raft.NodeID) raft.GroupStatus {
	g := m.groups[number]
	s := raft.GroupStatus{Group: number, State: raft.GroupHealthy, Leader: m.leaderOf(g.voters), AppliedIndex: 1, Voters: g.voters, Promoting: g.move.To.ID}
	s.Learners = g.members()[len(g.voters):]
	switch {
	case g.voters == nil:
		return raft.GroupStatus{Group: number, State: raft.GroupLeaderless}
	case !slices.Contains(g.members(), id):
		return raft.GroupStatus{Group: number, State: raft.GroupRemoved}
	case s.Leader == "":
		s.State = raft.GroupLeaderless
	}
	return s
}

func (m *model) elect() {
	m.leader, m.now = m.leaderOf(m.voters()), 0
	m.planner, m.twin = &plan.Planner{ElectionTimeout: time.Second / 2, DeadAfter: deadAfter}, &plan.Planner{ElectionTimeout: time.Second / 2, DeadAfter: deadAfter}
	for _, h := range m.hosts {
		h.silentFor = 0
	}
}

// tick lets one second pass.
func (m *model) tick() admin.FleetStatus {
	m.work()
	if m.leaderOf(m.voters()) == "" || !slices.Contains(m.up(m.voters()), m.leader) {
		if m.elect(); m.leader == "" {
			return admin.FleetStatus{}
		}
	}
	d := m.planner.Step(m.now, m.survey())
	require.Equal(m.t, d, m.twin.Step(m.now, m.survey()), "equal surveys give equal decisions")
	m.carryOut(d)
	m.now += time.Second
	for _, h := range m.hosts {
		if h.silentFor += time.Second; !h.isDown {
			h.silentFor = 0
		}
	}
	return d.Status
}

func (m *model) carryOut(d plan.Decision) {
	m.checkMoves(d.Round.Moves)
	for _, l := range d.Round.Leftovers {
		require.NotContains(m.t, m.groups[l.Group].members(), l.Host, "a member is deleted")
		if m.happens() {
			delete(m.groups[l.Group].holders, l.Host)
		}
	}
	for _, move := range d.Round.Moves {
		switch g := m.groups[move.Group]; {
		case !m.happens():
		case move.To.ID == "" && move.From == g.move.To.ID:
			g.move = placement.Move{}
		case move.To.ID == "":
			g.voters = without(g.voters, move.From)
		case move.To.ID == g.move.To.ID:
			g.move = move
		case g.move.To.ID == "" && d.Slots[move.To.ID] > 0:
			g.move, g.holders[move.To.ID] = move, true
			d.Slots[move.To.ID]--
			m.moves++
		}
	}
	if m.happens() {
		for _, change := range d.Roles {
			if m.hosts[change.Member.ID].role = change.Member.Role; change.Kind == raft.ChangeRemove {
				m.hosts[change.Member.ID].role = 0
			}
		}
	}
	for _, id := range d.Command.Retired {
		require.Zero(m.t, m.loads()[id], "%s is retired with replicas", id)
	}
	if d.Command.HasPlan() {
		if m.commands = append(m.commands, d.Command); m.happens() {
			require.NoError(m.t, m.apply(d.Command))
		}
	}
}

// checkMoves requires a reason that the rules allow.
func (m *model) checkMoves(moves []placement.Move) {
	loads, hosts, silent, least, most := m.loads(), 0, 0, 1<<30, 0
	for id, h := range m.hosts {
		stage := m.state.Hosts[id].Stage
		if loads[id] > 0 || stage != catalog.Retired && (!h.isDown || h.silentFor < deadAfter) {
			if hosts++; h.isDown || stage == catalog.Retired {
				silent++
			}
		}
		if !h.isDown && stage == catalog.Serving {
			least, most = min(least, loads[id]), max(most, loads[id])
		}
	}
	leaves := func(move placement.Move) bool { return m.state.Hosts[move.From].Stage != catalog.Serving }
	isUneven := most > least+1 || slices.ContainsFunc(moves, func(move placement.Move) bool {
		return leaves(move) || move.From == "" || m.isCrowded(m.groups[move.Group].voters)
	})
	for _, move := range moves {
		g, from := m.groups[move.Group], m.hosts[move.From]
		var isAllowed bool
		switch {
		case m.state.Paused, m.state.IsDeleted(move.Group):
		case move.To.ID != "" && (m.hosts[move.To.ID].isDown || m.state.Hosts[move.To.ID].Stage != catalog.Serving):
		case leaves(move):
			isAllowed = move.To.ID != "" || len(without(g.voters, move.From)) >= min(3, len(g.voters))
		case 3*silent > hosts:
		case from == nil:
			isAllowed = len(g.voters) < 3
		case move.To.ID == "":
			isAllowed = len(without(g.voters, move.From)) >= min(3, len(g.voters))
		case from.isDown:
			isAllowed = from.silentFor >= deadAfter
		default:
			isAllowed = silent == 0 && isUneven
		}
		require.True(m.t, isAllowed, "%+v of %+v, with %d of %d hosts silent and the loads %v", move, g, silent, hosts, loads)
	}
}

// isCrowded reports whether one zone has the majority of some hosts.
func (m *model) isCrowded(ids []raft.NodeID) bool {
	counts := map[string]int{}
	for _, id := range ids {
		if zone := m.hosts[id].zone; zone != "" {
			if counts[zone]++; 2*counts[zone] > len(ids) {
				return true
			}
		}
	}
	return false
}

func (m *model) await(isWanted func(admin.FleetStatus) bool) (status admin.FleetStatus) {
	m.t.Helper()
	for range 200 {
		if status = m.tick(); isWanted(status) {
			return status
		}
	}
	require.Failf(m.t, "the status is not as wanted", "%+v", status)
	return status
}

// settle requires that the fleet comes to rest with all that the rules promise, and stays so under a new planner.
func (m *model) settle() {
	m.t.Helper()
	m.await(func(s admin.FleetStatus) bool { return s.Settled })
	state, moves := m.state, m.moves
	m.elect()
	for range 3 {
		require.Empty(m.t, m.tick().Reason)
	}
	require.Same(m.t, state, m.state)
	require.Equal(m.t, moves, m.moves)

	var loads []int
	zones, all := map[string]bool{}, m.loads()
	for id, h := range m.state.Hosts {
		if h.Stage == catalog.Serving {
			loads, zones[m.hosts[id].zone] = append(loads, all[id]), true
		}
		require.Equal(m.t, h.Stage == catalog.Serving, m.hosts[id].role != 0, "the role of %s", id)
	}
	if m.zones == 0 {
		require.LessOrEqual(m.t, slices.Max(loads), slices.Min(loads)+1, "%v", all)
	}
	if len(loads) >= 5 {
		require.Len(m.t, m.voters(), 5)
	} else {
		require.Len(m.t, m.voters(), min(3, len(loads)))
	}
	for id, g := range m.groups {
		if !m.state.IsDeleted(id) {
			require.Len(m.t, g.voters, min(3, len(loads)))
			require.ElementsMatch(m.t, g.voters, m.up(slices.Collect(maps.Keys(g.holders))))
			require.False(m.t, len(zones) >= 3 && m.isCrowded(g.voters), "one zone has the majority of %v", g.voters)
		}
	}
}

func (m *model) create(name string, shards int) error {
	return m.apply(catalog.Command{Create: []catalog.NewTable{{Name: name, Shards: shards}}})
}
