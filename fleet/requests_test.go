package fleet

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"io/fs"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/store"
)

// withIDAt gives a request a new id, with a time that is so far from now.
func withIDAt(offset time.Duration, r Request) Request {
	r.ID = uuid.NewV4()
	for i := range 6 {
		r.ID[5-i] = byte(time.Now().Add(offset).UnixMilli() >> (8 * i))
	}
	r.ID[6] = 0x70
	return r
}

func (c *cluster) refusal(id raft.NodeID, r Request) error {
	c.t.Helper()
	_, err := c.host(id).Execute(c.ctx(10*time.Second), r)
	require.Error(c.t, err)
	return err
}

// requireNotAccepted also requires that the error does not say the opposite.
func requireNotAccepted(t *testing.T, err, cause error) {
	t.Helper()
	require.ErrorIs(t, err, cause)
	require.ErrorIs(t, err, raft.ErrNotAccepted)
	require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
}

func requireUnknown(t *testing.T, err error) {
	t.Helper()
	require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
	require.NotErrorIs(t, err, raft.ErrNotAccepted)
}

// rolesInFirstShard returns the hosts of the first shard of the table "t".
func (c *cluster) rolesInFirstShard() (leader raft.NodeID, followers []raft.NodeID) {
	group := c.groupsOf(c.running()[0], "t")[0]
	c.eventually("the shard has a leader", func() bool { leader = leaderOf(c.replicas()[group]).Leader; return leader != "" })
	return leader, without(c.holders()[group], leader)
}

// loseReplies has the network lose the replies of executed commands for which isLost returns true.
func (c *cluster) loseReplies(isLost func() bool) {
	c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		response, ok := message.(*raft.ForwardResponse)
		return raft.Verdict{Drop: ok && bytes.HasPrefix(response.Payload, []byte{byte(store.Done)}) && isLost()}
	})
}

func TestRepeatedIDGetsTheSameReply(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 1)
		refused, done := add("k", -1), add("k", 5)
		refused.ID, done.ID = uuid.NewV7(), uuid.NewV7()
		refusal := c.refusal("h1", refused)
		require.ErrorAs(t, refusal, new(*raft.ApplyError))
		require.ErrorIs(t, refusal, errNegative)
		require.Equal(t, "5", c.execute("h1", done))
		require.Equal(t, "6", c.execute("h1", add("k", 1)))

		for range 2 {
			for _, id := range c.running() {
				require.Equal(t, "5", c.execute(id, done))
				require.Equal(t, refusal, c.refusal(id, refused), "although it would succeed by now")
			}
			c.crash(ids(1, 4)...)
			c.start(ids(1, 4)...)
		}
		otherData, otherKey := done, done
		otherData.Data, otherKey.Key = []byte("k 6"), []byte("other")
		requireNotAccepted(t, c.refusal("h2", otherData), ErrInvalid)
		requireNotAccepted(t, c.refusal("h2", otherKey), ErrInvalid)
		require.Equal(t, "6", c.get("h3", "k"))
	})
}

func TestLostReplyNeverExecutesTwice(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string]store.Limits{
		"kept":    store.DefaultLimits,
		"expired": {ChosenFor: time.Second, DrawnFor: time.Second, ReplyBytes: 1 << 20, EventBytes: 1 << 20},
		"crowded": {ChosenFor: time.Hour, DrawnFor: time.Hour, ReplyBytes: 200, EventBytes: 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			parallelBubble(t, 3, func(t *testing.T, c *cluster) {
				c.limits = limits
				c.begin(3, 1)
				for i, r := range []Request{add("drawn", 1), add("chosen", 1)} {
					if i == 1 {
						r = withIDAt(0, r)
					}
					leader, followers := c.rolesInFirstShard()
					var replies atomic.Int64
					c.loseReplies(func() bool { return replies.Add(1) == 1 })
					var others sync.WaitGroup
					others.Go(func() {
						for range 8 {
							time.Sleep(200 * time.Millisecond)
							for _, other := range []Request{add("other", 1), withIDAt(0, add("other", 1))} {
								_, err := c.host(leader).Execute(t.Context(), other)
								assert.NoError(t, err)
							}
						}
					})
					reply, err := c.host(followers[0]).Execute(c.ctx(time.Minute), r)
					others.Wait()
					if name == "kept" {
						require.NoError(t, err)
						require.Equal(t, "1", string(reply))
					} else {
						requireUnknown(t, err)
						require.ErrorContains(t, err, "older than the replies")
					}
					require.Equal(t, "1", c.get(leader, string(r.Key)))
				}
			})
		})
	}
}

func TestCallThatRunsOutOfTimeSaysWhetherItMayHaveRun(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(3, 1)
		_, followers := c.rolesInFirstShard()
		c.loseReplies(func() bool { return true })
		_, err := c.host(followers[0]).Execute(c.ctx(3*time.Second), add("k", 1))
		requireUnknown(t, err)
		c.network.Intercept(nil)
		_, err = c.host(followers[0]).Execute(c.ctx(0), add("k", 1))
		requireNotAccepted(t, err, context.DeadlineExceeded)
		require.Equal(t, "1", c.get("h1", "k"))
	})
}

func TestIDMustBeOfVersion7AndNotFarAhead(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(1, 1)
		random, otherVariant := add("k", 1), withIDAt(0, add("k", 1))
		random.ID, otherVariant.ID[8] = uuid.NewV4(), 0
		for _, r := range []Request{random, otherVariant, withIDAt(6*time.Minute, add("k", 1)), withIDAt(200*365*24*time.Hour, add("k", 1))} {
			requireNotAccepted(t, c.refusal("h1", r), ErrInvalid)
		}
		require.Equal(t, "1", c.execute("h1", withIDAt(4*time.Minute, add("k", 1))))
		require.Equal(t, "2", c.execute("h1", withIDAt(-48*time.Hour, add("k", 1))), "the shard has forgotten nothing yet")
	})
}

func TestIDsFromTheFutureShutOutOnlyUntilTheirTime(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.limits.ReplyBytes = 100
		c.begin(1, 1)
		c.execute("h1", withIDAt(time.Second, add("k", 1)))
		c.execute("h1", withIDAt(time.Second, add("k", 1)))
		requireNotAccepted(t, c.refusal("h1", withIDAt(0, add("k", 1))), raft.ErrOverloaded)
		require.Equal(t, "3", c.execute("h1", add("k", 1)))
		time.Sleep(2 * time.Second)
		require.Equal(t, "4", c.execute("h1", withIDAt(0, add("k", 1))))
	})
}

func TestDrawnIDsPassAFloorThatAWrongClockHasLeft(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.limits.ReplyBytes = 500
		c.begin(3, 1)
		leader, _ := c.rolesInFirstShard()
		for i := range 10 {
			at := time.Now().Add(time.Hour + time.Duration(i)*time.Second)
			early := store.Command{Op: store.OpExecute, Flags: store.IsDrawn | store.MayEmit, Time: at.UnixMicro(), ID: drawID().At(at), Table: "t"}
			early.Data = []byte("early 1")
			_, err := c.node(leader, c.groupsOf(leader, "t")[0]).Propose(t.Context(), early.AppendTo(nil))
			require.NoError(t, err)
		}
		var callers sync.WaitGroup
		for i := range 30 {
			callers.Go(func() {
				_, err := c.host(ids(1, 3)[i%3]).Execute(c.ctx(time.Minute), add("k", 1))
				assert.NoError(t, err)
			})
		}
		callers.Wait()
		require.Equal(t, "30", c.get("h1", "k"))
	})
}

// misbehave is Apply or Query. It takes "HOW SIZE", and passes anything else on.
func misbehave[R Reader](usual func(R, []byte) ([]byte, error)) func(R, []byte) ([]byte, error) {
	return func(r R, data []byte) ([]byte, error) {
		how, number, _ := strings.Cut(string(data), " ")
		size, _ := strconv.Atoi(number)
		tx, isTx := Reader(r).(Tx)
		if isTx && strings.HasPrefix(how, "!") {
			tx.Set([]byte("k"), []byte("1000"))
		}
		switch how {
		case "!key":
			tx.Delete(make([]byte, size))
		case "!value":
			tx.Set(nil, make([]byte, size))
		case "!event":
			tx.Emit(make([]byte, size))
		case "!writes":
			for range size {
				tx.Delete(nil)
			}
		case "!reply":
			return make([]byte, size), nil
		case "!text":
			return nil, fmt.Errorf("%s: %w", strings.Repeat("é", size), errNegative)
		case "!nil":
			return nil, (*fs.PathError)(nil)
		case "!panic":
			for range r.Scan(nil, nil) {
				panic("on purpose")
			}
		case "!exit":
			runtime.Goexit()
		case "!scribble":
			clear(data)
		default:
			return usual(r, data)
		}
		return nil, nil
	}
}

func TestBadInputCostsNobodyElseAnything(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.alsoConfigure(func(config *Config) { config.Apply, config.Query = misbehave(applyCounter), misbehave(queryCounter) })
		c.begin(4, 1)
		c.execute("h1", add("k", 1))
		leader, followers := c.rolesInFirstShard()
		callers, terms := []raft.NodeID{leader, without(c.running(), append(followers, leader)...)[0]}, c.replicas()
		bad := func(data string) Request { return Request{Table: "t", Data: []byte(data)} }
		for _, test := range []struct {
			r              Request
			command, query bool
			is             error
			text           string
		}{
			{Request{Table: "other"}, true, true, ErrNoTable, `"other"`},
			{Request{}, true, true, ErrInvalid, "table name"},
			{Request{Table: strings.Repeat("t", 256)}, true, true, ErrInvalid, "table name"},
			{Request{Table: "t", Key: make([]byte, 64<<10+1)}, true, true, raft.ErrTooLarge, "a Key of"},
			{Request{Table: "t", Data: make([]byte, 1<<20+1)}, true, true, raft.ErrTooLarge, "MaxCommandBytes"},
			{bad("!key 65537"), true, false, raft.ErrTooLarge, "a key of 65537 bytes"},
			{bad("!value 16777217"), true, false, raft.ErrTooLarge, "a value of"},
			{bad("!event 4194305"), true, false, raft.ErrTooLarge, "an event of"},
			{bad("!writes 1048577"), true, false, raft.ErrTooLarge, "writes and events of"},
			{bad("!reply 4194305"), true, false, raft.ErrTooLarge, "a reply of"},
			{bad("!reply 16777217"), false, true, raft.ErrTooLarge, "a reply of"},
			{bad("!text 100000"), true, true, errNegative, "é..."},
			{bad("!nil"), true, true, nil, "nil pointer"},
			{bad("!panic"), true, true, nil, "panicked: on purpose"},
			{bad("!exit"), false, true, nil, "Goexit"},
		} {
			check := func(_ []byte, err error) {
				require.ErrorContains(t, err, test.text)
				require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
				if test.is != nil {
					require.ErrorIs(t, err, test.is)
				}
			}
			for _, id := range callers {
				if test.command {
					check(c.host(id).Execute(c.ctx(time.Second), test.r))
				}
				if test.query {
					check(c.host(id).Query(c.ctx(time.Second), test.r, raft.ReadOptions{}))
				}
			}
		}
		for _, options := range []raft.ReadOptions{{Level: raft.ReadLocal + 1}, {MaxStaleness: -1}} {
			_, err := c.host(leader).Query(t.Context(), bad("k"), options)
			requireNotAccepted(t, err, ErrInvalid)
		}
		require.Equal(t, "2", c.execute("h1", add("k", 1)))
		for group, replicas := range c.replicas() {
			for id, g := range replicas {
				require.Equal(t, []any{raft.GroupHealthy, terms[group][id].Term}, []any{g.State, g.Term})
			}
		}

		r := bad("!scribble")
		c.execute(leader, r)
		_, err := c.host(leader).Query(t.Context(), r, raft.ReadOptions{})
		require.NoError(t, err)
		require.Equal(t, bad("!scribble"), r, "the functions get copies")
	})
}

func TestBadTablesAreRefused(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.begin(1, 2)
		f := c.host("h1")
		for _, name := range []string{"", strings.Repeat("t", 256), "a\nb", "\xff"} {
			requireNotAccepted(t, f.CreateTable(t.Context(), name, 1), ErrInvalid)
			requireNotAccepted(t, f.DropTable(t.Context(), name), ErrInvalid)
		}
		for _, shards := range []int{-1, 0, maxGroups, maxShards + 1} {
			requireNotAccepted(t, f.CreateTable(t.Context(), "new", shards), ErrInvalid)
		}
		requireNotAccepted(t, f.CreateTable(t.Context(), "t", 3), ErrInvalid)
		requireNotAccepted(t, f.DropTable(t.Context(), "new"), ErrNoTable)

		longest := strings.Repeat("€", 85)
		require.NoError(t, f.CreateTable(t.Context(), longest, 1))
		require.Equal(t, "1", c.execute("h1", Request{Table: longest, Data: []byte("k 1")}))
	})
}

func TestBadConfigIsRefused(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		for text, change := range map[string]func(*Config){
			"Apply":           func(c *Config) { c.Apply = nil },
			"Query":           func(c *Config) { c.Query = nil },
			"DeadAfter":       func(c *Config) { c.DeadAfter = -1 },
			"Peers":           func(c *Config) { c.Host.Peers = nil },
			"Witness":         func(c *Config) { c.Host.Witness = true },
			"RemoveDeadAfter": func(c *Config) { c.Host.RemoveDeadAfter = time.Hour },
			"ID":              func(c *Config) { c.Host.ID = "" },
			"MaxCommandBytes": func(c *Config) { c.Host.MaxCommandBytes = -1 },
			"ApplyErrors":     func(c *Config) { c.Host.ApplyErrors = []error{nil} },
		} {
			config := c.config("h1")
			change(&config)
			_, err := Start(t.Context(), config, c.network.Transport("h1"))
			require.ErrorIs(t, err, raft.ErrConfig, text)
			require.ErrorContains(t, err, text)
			require.NoDirExists(t, config.Host.DataDir)
		}
		_, err := Start(t.Context(), c.config("h1"), nil)
		require.ErrorIs(t, err, raft.ErrConfig)
	})
}

func TestReaderEndsWithItsFunction(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		kept := make(chan Reader, 2)
		c.alsoConfigure(func(config *Config) {
			config.Apply = func(tx Tx, command []byte) ([]byte, error) { kept <- tx; return applyCounter(tx, command) }
			config.Query = func(r Reader, key []byte) ([]byte, error) { kept <- r; return r.Get(key) }
		})
		c.begin(1, 1)
		c.execute("h1", add("k", 1))
		c.get("h1", "k")
		tx, r := (<-kept).(Tx), <-kept
		require.NotImplements(t, (*Tx)(nil), r)
		tx.Set([]byte("k"), []byte("late"))
		require.Equal(t, "1", c.get("h1", "k"))
		c.stop("h1")
		for _, r := range []Reader{tx, r} {
			_, err := r.Get([]byte("k"))
			require.ErrorContains(t, err, "after its function has returned")
			for range r.Scan(nil, nil) {
				require.Fail(t, "it yields a key")
			}
		}
	})
}

func TestQuerySeesOneMoment(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		c.alsoConfigure(func(config *Config) {
			config.Query = func(r Reader, key []byte) ([]byte, error) {
				time.Sleep(time.Second)
				seen, err := r.Get(key)
				for _, value := range r.Scan(nil, nil) {
					seen = append(seen, value...)
				}
				return seen, err
			}
		})
		c.begin(1, 1)
		c.execute("h1", add("k", 1))
		time.AfterFunc(time.Second/2, func() { _, _ = c.host("h1").Execute(t.Context(), add("k", 1)) })
		require.Equal(t, "11", c.get("h1", "k"))
		require.Equal(t, "22", c.get("h1", "k"))
	})
}

// queryAll returns the answers for a key, each followed by a comma.
func (c *cluster) queryAll(id raft.NodeID, table, key string) (answers string, err error) {
	for answer, failure := range c.host(id).QueryAll(c.ctx(10*time.Second), table, []byte(key), raft.ReadOptions{}) {
		require.NoError(c.t, err, "it ends after an error")
		if err = failure; err == nil {
			answers += string(answer) + ","
		}
	}
	return answers, err
}

func TestQueryAllAnswersInTheOrderOfTheShards(t *testing.T) {
	parallelBubble(t, 1, func(t *testing.T, c *cluster) {
		const shards = queryWindow + 3
		c.alsoConfigure(func(config *Config) { config.Query = misbehave(queryCounter) })
		c.begin(1, shards)
		want := make([]string, shards)
		for key, shard := range map[string]int{"": 6, "a": 20, "key": 10, "a longer key that has more than 32 bytes": 34} { // stored data depends on these numbers
			want[shard] = c.execute("h1", Request{Table: "t", Key: []byte(key), Data: fmt.Append(nil, "k ", shard)})
		}
		answers, err := c.queryAll("h1", "t", "k")
		require.NoError(t, err)
		require.Equal(t, strings.Join(want, ",")+",", answers)

		for range c.host("h1").QueryAll(t.Context(), "t", nil, raft.ReadOptions{}) {
			break
		}
		_, err = c.queryAll("h1", "t", "!exit")
		require.ErrorContains(t, err, "Goexit")
		_, err = c.queryAll("h1", "other", "k")
		requireNotAccepted(t, err, ErrNoTable)
	})
}

// Hosts of other releases read these bytes, and the stored replies have the hash of the request.
func TestFormatOfACall(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(3, 1)
		_, followers := c.rolesInFirstShard()
		var call atomic.Value
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if request, ok := message.(*raft.ForwardRequest); ok && bytes.Contains(request.Payload, []byte("key 1")) {
				call.Store(hex.EncodeToString(request.Payload))
			}
			return raft.Verdict{}
		})
		r := add("key", 1)
		r.ID = uuid.MustParse("00000000-0001-7002-8000-000000000003")
		c.execute(followers[0], r)
		want := fmt.Sprintf("01 %016x 00 0000000000000000 0000000000000000", uint64(c.groupsOf("h1", "t")[0])) +
			"01 00 0000000000000000 00000000000170028000000000000003 f4f0278778351d9e 00000000 0174 6b65792031"
		require.Contains(t, call.Load(), strings.ReplaceAll(want, " ", ""))
	})
}

func TestLocalAndStaleReadsNeedNoLeader(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(4, 1)
		read := func(id raft.NodeID, options raft.ReadOptions) string {
			value, err := c.host(id).Query(c.ctx(time.Second), Request{Table: "t", Data: []byte("k")}, options)
			if err != nil {
				requireNotAccepted(t, err, context.DeadlineExceeded)
				return "none"
			}
			return string(value)
		}
		leader, followers := c.rolesInFirstShard()
		cut, outsider := followers[0], without(c.running(), append(followers, leader)...)[0]
		c.execute(leader, add("k", 1))
		time.Sleep(time.Millisecond)
		require.Equal(t, "1", read(cut, raft.ReadOptions{MaxStaleness: time.Nanosecond}))
		require.Equal(t, "1", read(outsider, raft.ReadOptions{MaxStaleness: time.Nanosecond}))

		c.network.Isolate(cut)
		c.execute(leader, add("k", 1))
		require.Equal(t, "1", read(cut, raft.ReadOptions{MaxStaleness: time.Minute}))
		require.Equal(t, "none", read(cut, raft.ReadOptions{}))
		require.Equal(t, "none", read(cut, raft.ReadOptions{MaxStaleness: time.Second / 2}))
		require.Equal(t, "1", read(cut, raft.ReadOptions{Level: raft.ReadLocal}))
		require.Equal(t, "2", read(outsider, raft.ReadOptions{Level: raft.ReadLocal}), "it asks the leader that it knows")
	})
}

func TestHostWithAnOldCatalogFindsATableThatIsCreatedAgain(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		c.begin(3, 2)
		c.execute("h1", add("k", 7))
		late := without(c.running(), leaderOf(c.replicas()[catalogGroup]).Leader)[0]
		other := without(c.running(), late)[0]
		require.NoError(t, c.host(late).host.Drain(c.ctx(time.Minute), true)) // so that it founds no shard
		old, _ := c.host(late).catalog.State()
		var isBehind atomic.Bool
		isBehind.Store(true)
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			request, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: ok && to == late && request.Group == uint64(catalogGroup) && isBehind.Load()}
		})
		require.NoError(t, c.host(other).DropTable(c.ctx(time.Minute), "t"))
		require.NoError(t, c.host(other).CreateTable(c.ctx(time.Minute), "t", 1))
		require.Equal(t, "1", c.execute(other, add("k", 1)))
		now, _ := c.host(late).catalog.State()
		require.Equal(t, old.Tables["t"], now.Tables["t"])

		time.AfterFunc(time.Second, func() { isBehind.Store(false) })
		var callers sync.WaitGroup
		callers.Go(func() { assert.Equal(t, "1", c.execute(late, add("new", 1))) })
		callers.Go(func() { assert.Equal(t, "1", c.get(late, "k")) })
		answers, err := c.queryAll(late, "t", "k")
		callers.Wait()
		require.NoError(t, err)
		require.Equal(t, "1,", answers)
	})
}
