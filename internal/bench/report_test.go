package main

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// sample is what two peers and the limit have measured in rows of two kinds.
var sample = results{
	measured("propose/128B/16", ours, 1, rate, 12_345.4), measured("propose/128B/16", "etcdraft", 1, rate, 6172.7),
	measured("propose/128B/16", limit, 1, rate, 24_690.8),
	measured("propose/128B/4096-async", ours, 1, rate, 1e6), measured("propose/128B/4096-async", "etcdraft", 1, rate, 2e6),
	measured("election/killed", ours, 1, wrote, 200), measured("election/killed", "etcdraft", 1, wrote, 160),
}

func TestTables(t *testing.T) {
	written := func(rs results) string {
		var out bytes.Buffer
		for _, t := range tables {
			t.write(&out, rs)
		}
		return out.String()
	}
	require.Equal(t, `
### Commands per second

| commands | this library | etcd raft, etcd wal | limit | ours / best | ours / limit |
|---|---:|---:|---:|---:|---:|
| 128 B, 16 callers | **12,345** | 6,173 | 24,691 | 2.00 | 0.50 |
| 128 B, 4096 outstanding | 1,000,000 | **2,000,000** |  | 0.50 |  |

### Elections, a restart, a dead follower

|  | this library | etcd raft, etcd wal | ours / best |
|---|---:|---:|---:|
| ms until a leader that is killed is replaced by one that has committed a command | 200 | **160** | 1.25 |
`, written(sample))

	twice := append(results{
		measured("propose/128B/16", ours, 2, rate, 5), measured("propose/128B/16", "etcdraft", 2, rate, 5), measured("propose/128B/16", limit, 2, rate, 5),
	}, sample...)
	require.Contains(t, written(twice), "| 1.50 (1.00 to 2.00) | 0.75 (0.50 to 1.00) |\n")
}

// Figures of this library alone are taken over the samples of all rounds.
func TestOurTables(t *testing.T) {
	rs := results{{Row: "members/5", Peer: ours, Round: 1, Samples: samples{rate: {50_000}, p50: {4000}}}}
	for i := range 200 {
		rs = append(rs, measured("failover", ours, 1+i/40, wrote, float64(200-i)), measured("rolling", ours, 1+i/40, longestGap, float64(i)))
	}
	var out bytes.Buffer
	writeTables(&out, rs, tables)
	require.Contains(t, out.String(), "|---|---:|---:|\n| 5 members, 128 B, 256 callers | 50,000 | 4,000 |\n\n")
	require.Contains(t, out.String(), "started again | 99.5 | 199.0 | 200 |\n")
	require.Contains(t, out.String(), "a command | 100.5 | 198.0 | 200 |\n")
	require.NotContains(t, out.String(), "round trip")
}

// Every metric of every row is in some table.
func TestTablesAreComplete(t *testing.T) {
	shown := map[string]bool{}
	for _, table := range tables {
		for _, l := range table.lines {
			shown[l.row.name()+" "+string(l.metric)] = true
		}
	}
	for _, table := range ourTables {
		for _, c := range table.columns {
			for _, l := range linesOf(c.metric, c.digits, table.kind) {
				shown[l.row.name()+" "+string(l.metric)] = true
			}
		}
	}
	for _, r := range rows {
		for _, m := range requiredMetrics[r.Kind] {
			if m == allocations && r.Kind != propose || m == peakMemory && strings.HasPrefix(string(r.Kind), "read") {
				continue // of reads rate, latency and CPU are enough
			}
			require.True(t, shown[r.name()+" "+string(m)], "no table shows %s of %s", m, r.name())
		}
	}
}

// The picture is well-formed, has a bar for each value, and loads no external resource.
func TestPicture(t *testing.T) {
	var out bytes.Buffer
	drawPicture(&out, sample)
	drawn := out.String()
	for decoder := xml.NewDecoder(&out); ; {
		_, err := decoder.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
	}
	require.Contains(t, drawn, `<rect class="p0" x="190" y="62" width="330.0" `) // half of the limit
	require.Contains(t, drawn, `>12,345</text>`)
	require.NotContains(t, drawn, "outstanding", "a row without a limit")

	var beyond bytes.Buffer
	drawPicture(&beyond, append(results{measured("propose/128B/1", ours, 1, rate, 3), measured("propose/128B/1", limit, 1, rate, 1)}, sample...))
	require.Contains(t, beyond.String(), `width="660.0"`, "three times the limit, and in the picture")
	require.Contains(t, beyond.String(), `width="110.0"`, "half of the limit on that scale")
	require.Contains(t, beyond.String(), `>300%</text>`)
	require.Contains(t, drawn, "prefers-color-scheme: dark")
	require.NotRegexp(t, `<script|@import|@font-face|href|url\(`, drawn)
}

// What is around the markers stays, and the second time changes nothing.
func TestPageIsUpdatedBetweenMarkers(t *testing.T) {
	out, docs := t.TempDir(), t.TempDir()
	page := filepath.Join(docs, "performance.md")
	for _, r := range sample {
		require.NoError(t, appendResult(resultsFile(out), r))
	}
	before := "before\n" + nodeSection.beginMark() + "\nstale\n" + nodeSection.endMark() + "\nafter\n"
	require.NoError(t, os.WriteFile(page, []byte(before), 0o644))
	require.ErrorContains(t, writeReport(out, page, io.Discard), "keeps its tables")
	require.FileExists(t, filepath.Join(out, reportFile))
	require.NoFileExists(t, filepath.Join(docs, pictureFile))
	require.Equal(t, before, read(t, page))

	shown, err := chooseRows("page")
	require.NoError(t, err)
	all := matrix{peers: peers, rows: shown, rounds: len(sample.rounds())}
	for _, c := range all.cells() {
		if !sample.has(c.row.name(), c.peer.name, c.round) {
			require.NoError(t, appendResult(resultsFile(out), measured(c.row.name(), c.peer.name, c.round, otherCores, 0)))
		}
	}
	require.NoError(t, writeReport(out, page, io.Discard))
	once := read(t, page)
	require.Regexp(t, `(?s)^before\n`+nodeSection.beginMark()+`\n.*!\[.*\]\(commands.svg\).*The best library is bold.*12,345.*\n`+nodeSection.endMark()+`\nafter\n$`, once)
	require.NotContains(t, once, "stale")
	require.FileExists(t, filepath.Join(docs, pictureFile))

	require.NoError(t, writeReport(out, page, io.Discard))
	require.Equal(t, once, read(t, page))

	require.NoError(t, os.WriteFile(page, []byte("no markers\n"), 0o644))
	require.ErrorContains(t, writeReport(out, page, io.Discard), "has no lines")
	require.Equal(t, "no markers\n", read(t, page))
}

// The page has a few of the report's figures, and a run ends with its rates.
func TestPageIsShorterThanTheReport(t *testing.T) {
	out, page := t.TempDir(), filepath.Join(t.TempDir(), "performance.md")
	require.NoError(t, os.WriteFile(page, []byte(nodeSection.beginMark()+nodeSection.endMark()), 0o644))
	for _, c := range (&matrix{peers: peers, rows: rows, rounds: 1}).cells() {
		require.NoError(t, appendResult(resultsFile(out), measured(c.row.name(), c.peer.name, 1, rate, 7)))
	}
	var progress strings.Builder
	require.NoError(t, writeReport(out, page, &progress))
	require.Contains(t, read(t, page), "| 128 B, 1 caller |")
	require.NotContains(t, read(t, page), "| 16 B, 1 caller |")
	require.Contains(t, read(t, filepath.Join(out, reportFile)), "| 16 B, 1 caller |")
	require.Contains(t, progress.String(), "| 1 reader on the leader |")
}

func TestRowsOfGroupsFillOnlyTheirSection(t *testing.T) {
	out, docs := t.TempDir(), t.TempDir()
	page, others := filepath.Join(docs, "performance.md"), nodeSection.beginMark()+"kept"+nodeSection.endMark()
	require.NoError(t, os.WriteFile(page, []byte(others+groupSection.beginMark()+groupSection.endMark()), 0o644))
	chosen, err := chooseRows("^groups")
	require.NoError(t, err)
	for _, c := range (&matrix{peers: peers, rows: chosen, rounds: 1}).cells() {
		require.NoError(t, appendResult(resultsFile(out), measured(c.row.name(), c.peer.name, 1, rate, 7)))
	}
	require.NoError(t, writeReport(out, page, io.Discard))
	require.Regexp(t, `(?s)^`+others+`.*\| 256 groups \|`, read(t, page))
	require.NoFileExists(t, filepath.Join(docs, pictureFile))
}

func read(t *testing.T, name string) string {
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}

func TestGrouped(t *testing.T) {
	for _, test := range []struct {
		v      float64
		digits int
		want   string
	}{{7, 0, "7"}, {999.4, 0, "999"}, {1000, 0, "1,000"}, {1234567.26, 1, "1,234,567.3"}, {0.05, 2, "0.05"}} {
		require.Equal(t, test.want, grouped(test.v, test.digits))
	}
}
