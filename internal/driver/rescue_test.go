package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

func newRepairing(t *testing.T) *rig {
	r := newTunedCluster(t, "a b c", func(s *core.Settings) { s.Repairs = true })
	r.elect("a")
	return r
}

func TestEndOfDamageWithdrawsOnlyAHandoverForIt(t *testing.T) {
	for name, end := range map[string]core.Event{
		"replaced":  DamageReplaced{Read: core.ChunkRead{}},
		"not found": ScrubDone{},
	} {
		for _, isForDamage := range []bool{true, false} {
			r := newRepairing(t)
			r.do("a", ScrubDone{Damage: proto.ErrCorrupt})
			r.hold("a", "b")
			r.propose("a", "x")
			transfer := new(decision)
			r.do("a", TransferRequested{To: "b", IsForDamage: isForDamage, Done: transfer.end(t)})
			r.do("a", end)
			r.release("a", "b")
			r.drain()
			require.True(t, transfer.ended, name)
			require.Equal(t, isForDamage, transfer.err != nil, name)
			require.Equal(t, isForDamage, r.leader() == "a", name)
		}
	}
}

func TestEndOfDamageLeavesAUsersPostponedTransfer(t *testing.T) {
	r := newRepairing(t)
	r.do("b", RepairAsked{IsUnderWay: true})
	r.pass(2 * heartbeatInterval)
	transfer := r.transfer("a", "b")
	require.Nil(t, r.core("a").Handover())
	r.do("a", DamageReplaced{Read: core.ChunkRead{}})
	require.False(t, transfer.ended)
}

// Otherwise all damage after the first rescue would count as replaced.
func TestDamagedReadCarriesTheCountOfRescues(t *testing.T) {
	r := newRepairing(t)
	r.propose("a", "x")
	r.crash("b")
	r.pass(2 * electionTimeout)
	r.crash("c")
	r.do("a", ScrubDone{Damage: proto.ErrCorrupt})
	d := r.node("a").driver
	r.passUntil(4*electionTimeout, "a rescue", func() bool { return d.View().Rescues == 1 })
	read := core.ChunkRead{Err: proto.ErrCorrupt}
	d.handleReadDamaged(d.advancedAt, ReadDamaged{Read: read})
	require.Equal(t, []DamagedRead{{read, 1}}, d.work.DamagedReads)
}

// The caller of the first handover must not be taken for that of the second, which goes to the same successor.
func TestEndOfDamageLeavesTheNextHandover(t *testing.T) {
	for name, end := range map[string]func(*rig){
		"withdrawn": func(r *rig) { r.do("a", ScrubDone{}) },
		"given up":  func(r *rig) { r.do("a", core.HandoverCancelled{Because: "it took too long"}) },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRepairing(t)
			r.pass(3 * electionTimeout)
			r.do("a", ScrubDone{Damage: proto.ErrCorrupt})
			r.hold("a", "b")
			r.hold("a", "c")
			r.propose("a", "x")
			transfer := new(decision)
			r.do("a", TransferRequested{IsForDamage: true, Done: transfer.end(t)})
			successor := r.core("a").Handover().To()

			r.driver("a").host.IsDraining = true
			end(r)
			require.Equal(t, successor, r.core("a").Handover().To())
			r.do("a", DamageReplaced{Read: core.ChunkRead{}})
			r.release("a", "b")
			r.release("a", "c")
			r.drain()
			require.Equal(t, successor, r.leader())
			require.ErrorIs(t, transfer.err, proto.ErrTransferFailed)
		})
	}
}
