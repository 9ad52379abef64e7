package main

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// exchange is a request, from its first attempt to its first final answer. A read has no id and no amount.
type exchange struct {
	posting
	answer
	began, ended time.Time
}

// history is what the clients have seen. They repeat each request until it has a final answer, so no outcome is unknown.
type history struct {
	mu        sync.Mutex // guards what follows, while there are clients
	exchanges []exchange
}

func (h *history) record(e exchange) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.exchanges = append(h.exchanges, e)
}

// any returns an earlier exchange, of which there must be one.
func (h *history) any() exchange {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.exchanges[rand.IntN(len(h.exchanges))]
}

// accountModel notices a lost or repeated posting in every later answer.
var accountModel = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(balance, amount, reply any) (bool, any) {
		sum := balance.(int64) + amount.(int64)
		if sum < 0 {
			return reply.(answer).status == http.StatusConflict, balance
		}
		return reply == answer{http.StatusOK, fmt.Sprint(sum)}, sum
	},
}

func (h *history) checkLinearizable() error {
	accounts, origin := map[string][]porcupine.Operation{}, h.exchanges[0].began
	for _, e := range h.exchanges {
		call := porcupine.Operation{Input: e.amount, Output: e.answer, Call: int64(e.began.Sub(origin)), Return: int64(e.ended.Sub(origin))}
		accounts[e.account] = append(accounts[e.account], call)
	}
	for account, calls := range accounts {
		if result := porcupine.CheckOperationsTimeout(accountModel, calls, time.Minute); result != porcupine.Ok {
			var text strings.Builder
			for _, c := range calls {
				fmt.Fprintf(&text, "%v to %v: add %v, answer %v\n", time.Duration(c.Call), time.Duration(c.Return), c.Input, c.Output)
			}
			return fmt.Errorf("the check of %s for linearizability says %s:\n%s", account, result, &text)
		}
	}
	return nil
}

// checkJournal wants one event for each posting that has succeeded, and no other. The first deliveries of a shard's events must
// have no gap, and follow the order of its commands. An event may come again.
func (h *history) checkJournal(journal string) error {
	missing := map[string]posting{}
	for _, e := range h.exchanges {
		if e.amount != 0 && e.status == http.StatusOK {
			missing[fmt.Sprintf("%q %d %s %s", e.account, e.amount, e.id, e.body)] = e.posting
		}
	}
	seen, last, balances := map[string]bool{}, map[int]uint64{}, map[string]int64{}
	for line := range strings.SplitSeq(journal, "\n") {
		line, isWhole := strings.CutSuffix(line, ";")
		if !isWhole || seen[line] {
			continue
		}
		shard, sequence := 0, uint64(0)
		if _, err := fmt.Sscan(line, &shard, &sequence); err != nil {
			return fmt.Errorf("the line %s: %w", line, err)
		}
		event := strings.TrimPrefix(line, fmt.Sprintf("%d %d ", shard, sequence))
		p, isMissing := missing[event]
		switch balances[p.account] += p.amount; {
		case !isMissing:
			return fmt.Errorf("%s is a second execution, or is not what its client was told", line)
		case last[shard] != 0 && sequence != last[shard]+1:
			return fmt.Errorf("%s follows event %d of its shard", line, last[shard])
		case !strings.HasSuffix(event, fmt.Sprint(" ", balances[p.account])):
			return fmt.Errorf("%s does not continue the earlier events of its account", line)
		}
		seen[line], last[shard] = true, sequence
		delete(missing, event)
	}
	for event := range missing {
		return fmt.Errorf("%d events are missing, such as %s", len(missing), event)
	}
	return nil
}

// inTurn returns a history of one client.
func inTurn(exchanges ...exchange) *history {
	for i := range exchanges {
		exchanges[i].began, exchanges[i].ended = time.Unix(int64(i), 0), time.Unix(int64(i), 1)
	}
	return &history{exchanges: exchanges}
}

func posted(amount int64, status int, body string) exchange {
	return exchange{posting: posting{account: "a", amount: amount}, answer: answer{status, body}}
}

func TestCheckOfTheHistoryNoticesFaults(t *testing.T) {
	deposit := posted(5, 200, "5")
	require.NoError(t, inTurn(deposit, posted(-6, 409, "no"), posted(0, 200, "5")).checkLinearizable())
	for fault, next := range map[string]exchange{
		"lost": posted(0, 200, "0"), "repeated": posted(0, 200, "10"), "overdrawn": posted(-6, 200, "-1"), "refused": posted(-5, 409, "no"),
	} {
		assert.Error(t, inTurn(deposit, next).checkLinearizable(), fault)
	}
}

func TestCheckOfTheJournalNoticesFaults(t *testing.T) {
	h := inTurn(posted(5, 200, "5"), posted(-6, 409, "no"), posted(2, 200, "7"))
	line := func(sequence, amount, balance int) string {
		return fmt.Sprintf("\n3 %d \"a\" %d %s %d;", sequence, amount, posting{}.id, balance)
	}
	first, second := line(8, 5, 5), line(9, 2, 7)
	require.NoError(t, h.checkJournal(first+second[:9]+first+second))
	for complaint, journal := range map[string]string{
		"missing":           first,
		"second execution":  first + second + line(10, 2, 9),
		"follows event 8":   first + line(10, 2, 7),
		"does not continue": second + first,
	} {
		assert.ErrorContains(t, h.checkJournal(journal), complaint)
	}
}
