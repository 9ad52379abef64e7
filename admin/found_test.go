package admin

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/raft/raft"
)

func TestFoundNeedsAMajorityOfPeersAndNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, peers := raft.NewMemoryNetwork(), map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}
		start := func(id raft.NodeID) servedNode {
			return startNode(t, raft.NewConfig(id, string(id)+":1", peers), megabyteMachine{}, network.Transport(id), Options{AllowChanges: true})
		}
		a, _ := start("a"), start("b")
		time.Sleep(3 * time.Second)
		assert.Contains(t, expect(t, a, 200, "GET /summary"), "waits for c")
		for _, body := range []string{"", "{}", `{"id":["a","b"]}`, `{"ids":["a"]}`, `{"ids":["a","a"]}`, `{"ids":["b","c"]}`, `{"ids":["a",""]}`} {
			expect(t, a, 400, "POST /found "+body)
		}
		assert.Regexp(t, "c does not answer.*start all listed members", expect(t, a, 409, `POST /found {"ids":["a","c"]}`))
		for range 2 {
			assert.JSONEq(t, `{"ids":["a","b"]}`, expect(t, a, 200, `POST /found {"ids":["a","b"]}`))
		}
	})
}
