package rpc

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft/internal/test/testenv"
)

func TestReportLimiter(t *testing.T) {
	var r reportLimiter
	start := time.Now()
	assert.True(t, r.allow("a", start))
	assert.False(t, r.allow("a", start.Add(reportInterval-1)))
	assert.True(t, r.allow("b", start))
	assert.True(t, r.allow("a", start.Add(reportInterval)))
	for i := range testenv.Size(reportedPeers+10, 3*reportedPeers) {
		r.allow(strconv.Itoa(i), start.Add(reportInterval))
	}
	assert.LessOrEqual(t, len(r.last), reportedPeers)
	assert.True(t, r.allow("new", start.Add(2*reportInterval)))
}
