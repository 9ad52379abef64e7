package admin

import (
	"context"
	"io"
	"net/http"

	"github.com/raft/raft"
)

// Fleet is what [FleetHandler] serves. Package fleet implements it, and programs call that package's Handler instead.
//
// The methods wait and retry until ctx ends, and their errors then say what they have waited for. An error that matches
// [raft.ErrInvalidChange] means that the request itself is wrong, and one that matches [raft.ErrNotAccepted] that nothing has changed.
type Fleet interface {
	// Status answers within a few seconds, even if the catalog has no leader.
	Status(ctx context.Context) FleetStatus
	Gauges() FleetGauges

	CreateTable(ctx context.Context, name string, shards int) error
	DropTable(ctx context.Context, name string, created raft.Index) error // only the table with that FleetTable.Created, unless it is 0
	Retire(ctx context.Context, host raft.NodeID) error
	Pause(ctx context.Context, on bool) error

	// PlanBackup lists the groups of a whole backup. BackupGroup writes a current backup of one of them, from whichever
	// host has it. It fails if the tables have changed since the plan with that version.
	PlanBackup(ctx context.Context) (FleetBackup, error)
	BackupGroup(ctx context.Context, version uint64, group raft.GroupID, w io.Writer) error

	// InspectBackup reads the backup of a catalog, and changes nothing. BeginRestore also creates its tables, which serve
	// nothing yet. It fails if one exists, unless an unfinished restore of the same backup has created that. RestoreShard
	// fills one shard from the backup of its group. EndRestore lets all those tables serve, and fails unless there are that
	// many, and each shard is filled. Each may be repeated, on any host.
	InspectBackup(catalog io.Reader) (FleetRestore, error)
	BeginRestore(ctx context.Context, catalog io.Reader) (FleetRestore, error)
	RestoreShard(ctx context.Context, source, table string, shard int, backup io.Reader) error
	EndRestore(ctx context.Context, source string, tables int) error
}

// FleetCatalog is the group that has the catalog of a fleet.
const FleetCatalog raft.GroupID = 1

// FleetBackup lists what a backup of a fleet must have.
type FleetBackup struct {
	Version uint64         `json:"version"`
	Groups  []raft.GroupID `json:"groups"` // the catalog and all shards of the active tables, sorted
}

// FleetRestore lists what the backup of a catalog needs.
type FleetRestore struct {
	Source string                    `json:"source"` // names the backup
	Tables map[string][]raft.GroupID `json:"tables"` // for each shard, the group whose backup has its data
}

// FleetHandler is [HostHandler] for a host of a fleet. It adds the tables, the hosts and the moves of the whole fleet.
func FleetHandler(host *raft.Host, fleet Fleet, options Options) http.Handler {
	return newHostHandler(host, fleet, options)
}
