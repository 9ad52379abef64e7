package kvstore_test

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/process"
	"github.com/raft/raft/internal/test/testenv"
)

var (
	linkRate  = flag.Int("link-rate", 128<<10, "bytes per second between distant members")
	linkQueue = flag.Duration("link-queue", 200*time.Millisecond, "how long a packet may wait for such a link before it is dropped")
)

const linkDelay = 100 * time.Millisecond // each way

// Processes that are far apart, and share a key, elect a leader and write. One that has missed a compaction catches up by a
// snapshot. The links are thin and drop what exceeds their queues, so the kernel's TCP does all that it does on such a network.
func TestDistantProcessesElectWriteAndCatchUp(t *testing.T) { runDistant(t, *linkQueue, true) }

// The queue holds four packets. TCP needs more than the default election timeout to make up for what a burst then loses.
func TestDistantLeaderOutlastsLossesWithALongerTimeout(t *testing.T) {
	runDistant(t, 45*time.Millisecond, false, "-election-timeout", "2s")
}

func runDistant(t *testing.T, queue time.Duration, mayElectAgain bool, flags ...string) {
	testenv.FullOnly(t, "it runs in real time, in network namespaces", "link-rate")
	if process.Task() == "" {
		process.Rerun(t, syscall.CLONE_NEWNET, build(t), fmt.Sprint("-link-rate=", *linkRate), fmt.Sprint("-link-queue=", queue))
		return
	}
	c := newMachines(t, process.Task())
	moveApart(t, c)
	c.token = rand.Text() + rand.Text()
	secret := filepath.Join(t.TempDir(), "secret")
	require.NoError(t, os.WriteFile(secret, []byte(c.token), 0o600))
	c.flags, c.curl = append(flags, "-key-file", secret, "-token-file", secret, "-snapshot-entries", "10"), newClient(t, 2*waitTimeout, c.token)
	c.start(c.members...)
	c.awaitHealth()
	_, followers := c.awaitLeader()
	writer, late := followers[0], followers[1]

	term := c.status(writer).Term
	late.Stop()
	const values = 12
	value, began := strings.Repeat("v", *linkRate), time.Now() // a second of the link
	for i := range values {
		c.must(writer, "PUT", fmt.Sprint("/kv/", i), value)
	}
	t.Logf("%d writes have taken %v, and it is term %d", values, time.Since(began), c.status(writer).Term)
	leader := c.status(writer).Leader
	c.start(late)
	began = time.Now()
	c.awaitFor(3*waitTimeout, "the snapshot", func() bool { return c.status(late).Applied >= c.status(writer).Applied })
	t.Logf("the member has caught up after %v", time.Since(began))
	require.Contains(t, late.Output(), "install snapshot")
	c.awaitHealth()
	require.Equal(t, value, c.must(late, "GET", "/kv/0", "").body)
	require.Equal(t, leader, c.status(late).Leader)
	if !mayElectAgain {
		require.Equal(t, term, c.status(late).Term)
	}
	c.stop()
}

// moveApart gives the members addresses for Raft whose packets pass through this process.
func moveApart(t *testing.T, c *cluster) {
	var devices []*os.File
	for i, m := range c.members {
		name, ip, namespace := fmt.Sprint("far", i), fmt.Sprint("198.51.100.", i+1), m.command[2]
		devices = append(devices, openTunnel(t, name))
		process.Shell(t, fmt.Sprintf("ip link set %s netns %s; nsenter -t %[2]s -n sh -ec 'ip address add %s/24 dev %[1]s; ip link set %[1]s up'", name, namespace, ip))
		m.raft = ip + ":5001"
	}
	c.peers = peersOf(c.members)
	var routers sync.WaitGroup
	for _, device := range devices {
		routers.Go(func() { route(device, devices) })
	}
	t.Cleanup(func() {
		for _, device := range devices {
			device.Close()
		}
		routers.Wait()
	})
}

// openTunnel makes a network device whose IP packets are read and written through a file.
func openTunnel(t *testing.T, name string) *os.File {
	fd, err := syscall.Open("/dev/net/tun", syscall.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	require.NoError(t, err)
	request := struct {
		name  [syscall.IFNAMSIZ]byte
		flags uint16
		_     [22]byte
	}{flags: syscall.IFF_TUN | syscall.IFF_NO_PI}
	copy(request.name[:], name)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, uintptr(fd), syscall.TUNSETIFF, uintptr(unsafe.Pointer(&request)))
	require.Zero(t, errno, errno.Error())
	return os.NewFile(uintptr(fd), name)
}

// route passes the packets of one member on, until its device is closed. The last byte of an address tells the receiver.
func route(from *os.File, devices []*os.File) {
	type packet struct {
		data []byte
		due  time.Time
	}
	links, freeAt := make([]chan packet, len(devices)), make([]time.Time, len(devices))
	for i, device := range devices {
		links[i] = make(chan packet, 4096)
		defer close(links[i])
		go func() {
			for p := range links[i] {
				time.Sleep(time.Until(p.due))
				_, _ = device.Write(p.data) // a packet may be lost
			}
		}()
	}
	for {
		data := make([]byte, 1500)
		n, err := from.Read(data)
		if err != nil {
			return
		}
		to, isIPv4 := int(data[19])-1, data[0]>>4 == 4
		if !isIPv4 || to < 0 || to >= len(devices) || time.Until(freeAt[to]) > *linkQueue {
			continue
		}
		freeAt[to] = time.Now().Add(max(0, time.Until(freeAt[to])) + time.Duration(n)*time.Second/time.Duration(*linkRate))
		links[to] <- packet{data[:n], freeAt[to].Add(linkDelay)}
	}
}
