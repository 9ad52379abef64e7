package admin

import (
	"context"
	"io"
	"net/http"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
	"github.com/raft/raft/internal/store/backup"
)

var errDropNotAllowed = errcode.Forbidden.Errorf("this handler drops no tables: the application must set admin.Options.AllowDelete")

// fleetHandler serves the endpoints below /fleet. Their arguments are in the query, because the name of a table may be any text.
type fleetHandler struct {
	fleet   Fleet
	options Options
}

func (h fleetHandler) addRoutes(mux *http.ServeMux) {
	mux.Handle("GET /fleet", view(func(ctx context.Context) any { return h.fleet.Status(ctx) }))
	mux.Handle("POST /fleet/tables", answer(withoutBody(h.createTable), "name", "shards"))
	mux.Handle("DELETE /fleet/tables", answer(withoutBody(h.dropTable), "name", "created"))
	mux.Handle("POST /fleet/retire", answer(withoutBody(h.retire), "host"))
	mux.Handle("POST /fleet/pause", answer(withoutBody(h.pause)))
	mux.Handle("DELETE /fleet/pause", answer(withoutBody(h.pause)))
	mux.Handle("POST /fleet/backup/plan", answer(withoutBody(h.planBackup)))
	mux.HandleFunc("POST /fleet/backup/group", h.serveBackup)
	mux.Handle("POST /fleet/restore/inspect", h.ifRestoring(answer(h.inspectBackup)))
	mux.Handle("POST /fleet/restore/begin", h.ifRestoring(answer(h.beginRestore)))
	mux.Handle("POST /fleet/restore/shard", h.ifRestoring(answer(h.restoreShard, "source", "table", "shard")))
	mux.Handle("POST /fleet/restore/end", h.ifRestoring(answer(withoutBody(h.endRestore), "source", "tables")))
}

func (h fleetHandler) createTable(ctx context.Context, c *fleetCall) (any, error) {
	name := c.query.Get("name")
	shards, err := c.number("shards", 31)
	if err != nil {
		return nil, err
	}
	return object{"name": name, "shards": shards}, h.fleet.CreateTable(ctx, name, int(shards))
}

func (h fleetHandler) dropTable(ctx context.Context, c *fleetCall) (any, error) {
	if !h.options.AllowDelete {
		return nil, errDropNotAllowed
	}
	name := c.query.Get("name")
	created, err := c.number("created", 64)
	if err != nil {
		return nil, err
	}
	return object{"name": name}, h.fleet.DropTable(ctx, name, raft.Index(created))
}

func (h fleetHandler) retire(ctx context.Context, c *fleetCall) (any, error) {
	host := raft.NodeID(c.query.Get("host"))
	return object{"host": host}, h.fleet.Retire(ctx, host)
}

func (h fleetHandler) pause(ctx context.Context, c *fleetCall) (any, error) {
	isOn := c.request.Method == http.MethodPost
	return object{"paused": isOn}, h.fleet.Pause(ctx, isOn)
}

func (h fleetHandler) planBackup(ctx context.Context, _ *fleetCall) (any, error) {
	return h.fleet.PlanBackup(ctx)
}

func (h fleetHandler) serveBackup(w http.ResponseWriter, r *http.Request) {
	sendBackup(w, r, func(body io.Writer) error {
		return callFleet(w, r, []string{"version", "group"}, func(ctx context.Context, c *fleetCall) error {
			version, err := c.number("version", 64)
			if err != nil {
				return err
			}
			group, err := c.number("group", 64)
			if err != nil {
				return err
			}
			return h.fleet.BackupGroup(ctx, version, raft.GroupID(group), patientStream{c, body.Write})
		})
	})
}

func (h fleetHandler) ifRestoring(next http.Handler) http.Handler {
	if h.options.AllowRestore {
		return next
	}
	return change(func(*http.Request) (object, error) { return nil, errRestoreNotAllowed })
}

// uploadOf returns the body as a backup that must be whole, so that a request which breaks off late changes nothing.
func uploadOf(c *fleetCall) io.Reader {
	return backup.Entire{Reader: patientStream{c, newUpload(c.response, c.request).Read}}
}

func (h fleetHandler) inspectBackup(_ context.Context, c *fleetCall) (any, error) {
	return h.fleet.InspectBackup(uploadOf(c))
}

func (h fleetHandler) beginRestore(ctx context.Context, c *fleetCall) (any, error) {
	return h.fleet.BeginRestore(ctx, uploadOf(c))
}

func (h fleetHandler) restoreShard(ctx context.Context, c *fleetCall) (any, error) {
	shard, err := c.number("shard", 31)
	if err != nil {
		return nil, err
	}
	return object{}, h.fleet.RestoreShard(ctx, c.query.Get("source"), c.query.Get("table"), int(shard), uploadOf(c))
}

func (h fleetHandler) endRestore(ctx context.Context, c *fleetCall) (any, error) {
	tables, err := c.number("tables", 31)
	if err != nil {
		return nil, err
	}
	return object{}, h.fleet.EndRestore(ctx, c.query.Get("source"), int(tables))
}
