package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet"
)

const (
	waitLimit  = 2 * time.Minute
	retryPause = 20 * time.Millisecond
)

var programFile string

// TestMain builds the program without the race detector, under which several hosts need more processors than a small machine has.
func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "ledger")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	programFile = filepath.Join(dir, "ledger")
	if output, err := exec.Command("go", "build", "-buildvcs=false", "-o", programFile).CombinedOutput(); err != nil {
		panic(fmt.Sprintf("%v: %s", err, output))
	}
	m.Run()
}

func fullOnly(t *testing.T) {
	if os.Getenv("RAFT_TEST_FULL") == "" {
		t.Skip("it takes long: set RAFT_TEST_FULL=1")
	}
}

// program returns a command for the ledger, which ends with the test binary at the latest.
func program(dir string, args ...string) *exec.Cmd {
	cmd := exec.Command(programFile, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "TMPDIR="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// eventually repeats an attempt until it succeeds. It logs why it waits, if that takes long.
func eventually(t *testing.T, what string, attempt func() error) {
	t.Helper()
	for began, logged := time.Now(), time.Now(); ; time.Sleep(10 * retryPause) {
		err := attempt()
		if err == nil {
			return
		}
		require.False(t, t.Failed() || time.Since(began) > waitLimit, "waiting for %s: %v", what, err)
		if time.Since(logged) > waitLimit/8 {
			logged = time.Now()
			t.Logf("%s: waiting for %s: %.300v", logged.Format(time.TimeOnly), what, err)
		}
	}
}

// bed is the working directory of some hosts. Their journals are links to one file, which so has the order of all deliveries.
type bed struct {
	t         *testing.T
	dir       string
	deadAfter time.Duration
	count     int // of the hosts so far
}

func newBed(t *testing.T, deadAfter time.Duration) *bed {
	b := &bed{t: t, dir: t.TempDir(), deadAfter: deadAfter}
	require.NoError(t, os.WriteFile(b.path("raft.key"), []byte(rand.Text()+rand.Text()+"\n"), 0o600))
	return b
}

func (b *bed) path(name string) string { return filepath.Join(b.dir, name) }

// process runs a host. Only its site may be used outside the goroutine of the test.
type process struct {
	site
	bed   *bed
	peers []site
	cmd   *exec.Cmd // nil while the host is down
}

// newProcess does not start it.
func (b *bed) newProcess(peers []site) *process {
	b.count++
	s, err := newSite(raft.NodeID(fmt.Sprint("host", b.count)))
	require.NoError(b.t, err)
	p := &process{site: s, bed: b, peers: peers}
	require.NoError(b.t, os.Symlink("journal", p.file(".journal")))
	b.t.Cleanup(func() {
		if p.cmd != nil {
			p.kill()
		}
		if log, err := os.ReadFile(p.file(".log")); err == nil && b.t.Failed() {
			b.t.Logf("the log of %s ends with:\n%s", p.id, log[max(0, len(log)-8<<10):])
		}
	})
	return p
}

// startFleet starts three first hosts.
func (b *bed) startFleet() []*process {
	hosts := []*process{b.newProcess(nil), b.newProcess(nil), b.newProcess(nil)}
	for _, p := range hosts {
		p.peers = sitesOf(hosts)
		p.start()
	}
	return hosts
}

func sitesOf(hosts []*process) (sites []site) {
	for _, p := range hosts {
		sites = append(sites, p.site)
	}
	return sites
}

func (p *process) file(extension string) string { return p.bed.path(string(p.id) + extension) }

func (p *process) start() {
	log, err := os.OpenFile(p.file(".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(p.bed.t, err)
	defer log.Close()
	cmd := program(p.bed.dir, p.args(p.peers, p.bed.deadAfter)...)
	cmd.Stderr = log
	require.NoError(p.bed.t, cmd.Start())
	p.cmd = cmd
}

func (p *process) signal(s syscall.Signal) { assert.NoError(p.bed.t, p.cmd.Process.Signal(s), p.id) }

// kill fails the test if the host has ended by itself.
func (p *process) kill() {
	p.signal(syscall.SIGKILL)
	assert.EqualError(p.bed.t, p.cmd.Wait(), "signal: killed", p.id)
	p.cmd = nil
}

// stop fails the test unless the host ends cleanly.
func (p *process) stop() {
	cmd := p.cmd
	defer time.AfterFunc(waitLimit, func() { _ = cmd.Process.Signal(syscall.SIGQUIT) }).Stop() // which logs where it hangs
	p.signal(syscall.SIGTERM)
	assert.NoError(p.bed.t, cmd.Wait(), p.id)
	p.cmd = nil
}

// admin calls a route of the admin handler.
func (s site) admin(ctx context.Context, method, path string, result any) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit/4)
	defer cancel()
	a, err := s.send(ctx, method, "/raft"+path, "")
	if err != nil {
		return err
	} else if a.status != http.StatusOK {
		return fmt.Errorf("%s answers %v", s.id, a)
	}
	return json.Unmarshal([]byte(a.body), result)
}

// await asks a host for the status of the fleet until that has the table and meets a condition.
func (s site) await(t *testing.T, what string, isMet func(fleet.Status) bool) {
	t.Helper()
	eventually(t, what, func() error {
		var status fleet.Status
		err := s.admin(t.Context(), http.MethodGet, "/fleet", &status)
		if err == nil && (len(status.Tables) == 0 || !isMet(status)) {
			err = fmt.Errorf("%s has the status %+v", s.id, status)
		}
		return err
	})
}

func isSettled(s fleet.Status) bool { return s.Settled }
