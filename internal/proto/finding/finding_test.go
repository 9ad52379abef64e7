package finding

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEachFindingHasOneRow(t *testing.T) {
	assert.Equal(t, Unused, Set(1)<<(len(table)-1))
	for i, r := range table {
		assert.Equal(t, Set(1)<<i, r.finding)
		assert.NotZero(t, r.bars|r.waives, "row %d decides nothing", i)
		assert.Equal(t, r.bars&Readiness != 0, r.check != "", "row %d bars readiness exactly if it names a check", i)
	}
}

func TestOnlyALogThatCannotBeTrustedBarsAVote(t *testing.T) {
	untrusted := Unreadable | OlderCopy | Unchecked
	assert.False(t, (^untrusted).Bars(Votes))
	for _, r := range table {
		assert.Equal(t, untrusted.Has(r.finding), (r.finding | ^untrusted).Bars(Votes), "no other finding waives that")
	}
}

func TestRecordGivesTheReasonThatBarsAUse(t *testing.T) {
	var r Record
	r.Add(Stopped, "")
	r.Add(Lagging, "behind")
	r.Add(Diverged, "wrong")
	assert.EqualError(t, r.Check(Readiness), "behind")
	assert.EqualError(t, r.Check(Backups), "wrong")
	assert.NoError(t, r.Check(Votes))
	assert.Equal(t, "wrong", r.Failure("state"))
	assert.Empty(t, r.Failure("node"))

	removed := r
	removed.Add(Removed, "gone")
	assert.NoError(t, removed.Check(Readiness))
	assert.Empty(t, removed.Failure("state"))
	assert.EqualError(t, removed.Check(Answers), "wrong")
	assert.Error(t, r.Check(Readiness), "a copy is independent")
}
