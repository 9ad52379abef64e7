package fleet

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
)

// What programs and operators ask of the catalog.

const (
	maxNameBytes = 255
	maxShards    = 1 << 16
)

func checkName(name string) error {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("%w: the table name %.60q: want 1 to %d bytes of UTF-8 without control characters", ErrInvalid, name, maxNameBytes)
	}
	return nil
}

// CreateTable creates a table, and returns once all its shards serve. That needs a majority of the catalog, and two hosts
// unless the fleet has only one. The call may be repeated with the same number of shards, as at each start of a program.
// Shards are never split, and idle ones sleep, so begin with many more than there will be hosts.
//
// A name is 1 to 255 bytes of text. The error matches [ErrInvalid] if the table has another number of shards, or the hosts
// cannot take so many. After [raft.ErrOutcomeUnknown] the creation may go on.
func (f *Fleet) CreateTable(ctx context.Context, name string, shards int) error {
	if err := checkName(name); err != nil {
		return err
	}
	if shards < 1 || shards > maxShards {
		return fmt.Errorf("%w: %d shards: want 1 to %d", ErrInvalid, shards, maxShards)
	}
	if err := f.createTables(ctx, catalog.NewTable{Name: name, Shards: shards}); err != nil {
		return err
	}
	var t *catalog.Table
	err := f.awaitCatalog(ctx, fmt.Sprintf("creating table %q", name), func(s *catalog.State) bool {
		t = s.Tables[name]
		return t == nil || t.Stage >= catalog.Active
	})
	if err == nil && (t == nil || t.Stage == catalog.Dropping) {
		return fmt.Errorf("%w: %q was dropped while it was being created", ErrNoTable, name)
	}
	return err
}

// createTables records the tables in the catalog. It waits for earlier ones with their names to be dropped.
func (f *Fleet) createTables(ctx context.Context, tables ...catalog.NewTable) error {
	for {
		state, _, err := f.readCatalog(ctx)
		if err == nil {
			err = f.checkCapacity(state, tables)
		}
		if err == nil {
			err = f.changeCatalog(ctx, catalog.Command{Create: tables})
		}
		switch {
		case errors.Is(err, catalog.ErrExists):
			return fmt.Errorf("%w: %v", ErrInvalid, err)
		case !errors.Is(err, catalog.ErrDropping):
			return err
		case f.pause(ctx, f.timeouts(1), nil) != nil:
			return notAccepted(fmt.Errorf("%w; %v", f.ended(ctx), err))
		}
	}
}

func (f *Fleet) checkCapacity(state *catalog.State, tables []catalog.NewTable) error {
	added, hosts := 0, state.Staying()
	for _, t := range tables {
		if state.Tables[t.Name] == nil {
			added += t.Shards
		}
	}
	total := added
	for _, t := range state.Tables {
		total += len(t.Shards)
	}
	if node, ok := f.host.Node(catalogGroup); ok && hosts == 0 { // the planner has not recorded them yet
		hosts = len(node.Status().Members)
	}
	if most := (maxGroups - 1) * max(hosts, catalog.Replicas) / catalog.Replicas; added > 0 && total > most {
		return fmt.Errorf("%w: the fleet would have %d shards, and its %d hosts take %d", ErrInvalid, total, hosts, most)
	}
	return nil
}

// DropTable deletes a table with all its data and replies. It returns once no shard takes a request any more, and their
// events are delivered. The hosts then delete their replicas. The error matches [ErrNoTable] if there is no such table.
// After [raft.ErrOutcomeUnknown] the drop may go on.
func (f *Fleet) DropTable(ctx context.Context, name string) error {
	return operated{f}.DropTable(ctx, name, 0)
}

func (f operated) DropTable(ctx context.Context, name string, created raft.Index) error {
	err := checkName(name)
	if err == nil {
		err = f.changeCatalog(ctx, catalog.Command{Drop: name, Created: created})
	}
	if errors.Is(err, catalog.ErrNoTable) {
		return fmt.Errorf("%w: %q", ErrNoTable, name)
	} else if err != nil {
		return err
	}
	return f.awaitCatalog(ctx, fmt.Sprintf("dropping table %q", name), func(s *catalog.State) bool {
		return s.Tables[name] == nil || s.Tables[name].Stage != catalog.Dropping
	})
}

// Retire moves all replicas off a host, which may be dead, and returns once it may be turned off. That cannot be undone, and
// its id can never join again. Three other hosts must stay, so Retire first waits until there are as many. The error matches
// [ErrInvalid] if the fleet has no such host. After [raft.ErrOutcomeUnknown] the moves may go on.
func (f *Fleet) Retire(ctx context.Context, host raft.NodeID) error {
	isRetired := func(s *catalog.State) bool { return s.Hosts[host].Stage == catalog.Retired }
	for {
		if state, _ := f.catalog.State(); isRetired(state) {
			return nil
		}
		err := catalog.ErrNoHost
		if host != "" {
			err = f.changeCatalog(ctx, catalog.Command{Retire: host})
		}
		switch {
		case err == nil:
			return f.awaitCatalog(ctx, fmt.Sprint("retiring ", host), isRetired)
		case errors.Is(err, catalog.ErrNoHost) && !f.isMember(host): // the planner soon records a member
			return fmt.Errorf("%w: the fleet has no host %.128q", ErrInvalid, host)
		case !errors.Is(err, catalog.ErrNoHost) && !errors.Is(err, catalog.ErrTooFew):
			return err
		case f.pause(ctx, f.timeouts(1), nil) != nil:
			return notAccepted(fmt.Errorf("%w; %v", f.ended(ctx), err))
		}
	}
}

func (f *Fleet) isMember(host raft.NodeID) bool {
	if node, ok := f.host.Node(catalogGroup); ok {
		for _, m := range node.Status().Members {
			if m.ID == host {
				return true
			}
		}
	}
	return false
}

// Pause, if on is true, keeps the fleet from moving, mending and replacing replicas, even for [Fleet.Retire], until it is
// called with false. Moves that have begun go on. Tables are still created and dropped.
func (f *Fleet) Pause(ctx context.Context, on bool) error {
	return f.changeCatalog(ctx, catalog.Command{Pause: &on})
}
