package admin

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// maxRows bounds the groups that the page lists, and the transfers.
const maxRows = 100

// hostSummary is what the page shows of a host. Groups are strings, because the numbers of JavaScript have 53 bits.
type hostSummary struct {
	health.Report
	Status   raft.HostStatus          `json:"status"`
	Leaders  map[raft.NodeID]int      `json:"leaders"` // how many of the groups each host leads
	Rows     []groupRow               `json:"rows"`    // the most troubled, and then the busiest
	Cells    map[string][]groupNumber `json:"cells"`   // all groups by their state; the healthy ones are "awake" or "asleep"
	Disabled map[string][]raft.NodeID `json:"disabled"`
	Copies   health.Copies            `json:"copies,omitzero"`

	Transfers     []transferRow `json:"transfers,omitempty"`      // those that run come first
	TransferCount int           `json:"transfer_count,omitempty"` // including those beyond maxRows
}

type transferRow struct {
	raft.GroupTransfer
	Group groupNumber `json:"group"`
}

type groupRow struct {
	raft.GroupStatus
	Group groupNumber `json:"group"`
}

type groupNumber raft.GroupID

func (g groupNumber) MarshalText() ([]byte, error) {
	return strconv.AppendUint(nil, uint64(g), 10), nil
}

// serveSummary lists only the rows of one kind of cells, if the parameter "only" names it.
func (h *hostHandler) serveSummary(w http.ResponseWriter, r *http.Request) {
	o, only := h.overview(), r.URL.Query().Get("only")
	s := hostSummary{Report: health.OfHost(o), Status: o.Status, Leaders: map[raft.NodeID]int{}, Rows: []groupRow{}, Cells: map[string][]groupNumber{}}
	if err := o.Readiness.Err(); err != nil {
		s.Unready = map[raft.NodeID]string{o.Status.ID: health.FirstLine(err.Error())}
	}
	hosts := []raft.NodeID{o.Status.ID}
	for _, p := range o.Status.Peers {
		hosts = append(hosts, p.ID)
	}
	s.Disabled, s.Copies = h.options.disabledActions(hosts), health.CountCopies(o)
	healthy := o.Groups[len(o.Groups)-health.CountStates(o.Groups)[raft.GroupHealthy]:]
	slices.SortStableFunc(healthy, func(a, b raft.GroupStatus) int { return cmp.Compare(health.Load(b), health.Load(a)) })
	for _, g := range o.Groups {
		kind := cellOf(g)
		s.Cells[kind] = append(s.Cells[kind], groupNumber(g.Group))
		if g.Leader != "" {
			s.Leaders[g.Leader]++
		}
		if len(s.Rows) < maxRows && (only == "" || only == kind) {
			g.Reason = health.FirstLine(g.Reason) // the page of the group has a stack trace in full
			s.Rows = append(s.Rows, groupRow{g, groupNumber(g.Group)})
		}
	}
	transfers := health.TransfersOfHosts(o)
	s.TransferCount = len(transfers)
	for _, t := range transfers[:min(len(transfers), maxRows)] {
		s.Transfers = append(s.Transfers, transferRow{t.GroupTransfer, groupNumber(t.Group)})
	}
	writeJSON(w, http.StatusOK, s)
}

func cellOf(g raft.GroupStatus) string {
	switch {
	case g.State != raft.GroupHealthy:
		return string(g.State)
	case g.Asleep:
		return "asleep"
	default:
		return "awake"
	}
}
