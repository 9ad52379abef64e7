package raft

import (
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// docs/reference/settings.md states the defaults that a node gets.
func TestDefaultsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("docs/reference/settings.md")
	require.NoError(t, err)
	documented := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| ([^|]*) \\|").FindAllStringSubmatch(string(page), -1) {
		documented[row[1]] = row[2]
	}
	config := Config{}.withDefaults()
	units := map[string]float64{"": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "s": float64(time.Second)}
	for i, fields := 0, reflect.ValueOf(config); i < fields.NumField(); i++ {
		field, value := fields.Type().Field(i), fields.Field(i)
		if !value.CanInt() && !value.CanFloat() {
			continue
		}
		number, unit, _ := strings.Cut(documented[field.Name], " ")
		require.Contains(t, units, unit, field.Name)
		n, err := strconv.ParseFloat(strings.ReplaceAll(number, ",", ""), 64)
		require.NoError(t, err, field.Name)
		require.Equal(t, value.Convert(reflect.TypeFor[float64]()).Float(), n*units[unit], field.Name)
	}
}

// Windows allows no colon in a file name.
func TestDefaultDataDirOfAnAddress(t *testing.T) {
	require.Equal(t, "db1@7000.raft", Config{ID: "db1:7000"}.withDefaults().DataDir)
	require.Equal(t, "db1_7000.raft", Config{ID: "db1_7000"}.withDefaults().DataDir, "no two ids share one")
}

// E15: a leader is asked for votes all the time when heartbeats are as rare as
// elections. Such a configuration is refused.
//
// Scenario E15.
func TestHeartbeatsAsRareAsElectionsAreRefused(t *testing.T) {
	config := NewConfig("a", "a", map[NodeID]string{"a": "a"})
	config.Storage = NewMemoryStorage()
	config.HeartbeatInterval, config.ElectionTimeout = time.Second, time.Second
	_, err := NewNode(config, testenv.NoMachine{}, NewMemoryNetwork().Transport("a"))
	require.ErrorIs(t, err, ErrConfig)
	require.ErrorContains(t, err, "ElectionTimeout")
}
