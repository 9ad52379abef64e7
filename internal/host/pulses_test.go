package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEpochIsAlignedAndStaysMonotonic(t *testing.T) {
	const period = 300 * time.Millisecond
	now := time.Now()
	epoch := Epoch(now, 100*time.Millisecond, time.Second)
	require.True(t, epoch.Equal(now.Truncate(period)))
	require.Contains(t, epoch.String(), " m=", "leases must not follow the wall clock")
}
