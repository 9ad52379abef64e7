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
