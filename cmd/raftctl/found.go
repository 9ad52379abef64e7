package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

func (t *tool) found(ctx context.Context) error {
	if err := t.findCluster(ctx); err != nil {
		return err
	}
	defer t.warnOfSkipped()
	for t.awaitSlow(ctx) { // a slow address may be the one that knows a cluster
	}
	if i := slices.IndexFunc(t.all, func(n node) bool { return len(n.status.Members) > 0 }); i >= 0 {
		return fmt.Errorf(`%s belongs to a cluster already, and nothing is changed: see "raftctl members"`, t.all[i].status.ID)
	}
	nodes, err := t.changeTargets(ctx)
	if err != nil {
		return err
	}
	names := strings.Join(t.args, ", ")
	t.nodes = slices.DeleteFunc(nodes, func(n node) bool { return !n.isDenied() && !slices.Contains(t.args, string(n.status.ID)) })
	if len(t.nodes) == 0 {
		return failf(exitUnreachable, "no address of -addr answers as one of %s: start them, and give -addr the admin handler of one", names)
	}
	subject := "cluster"
	if t.given["group"] {
		subject = fmt.Sprint("group ", t.group)
	}
	var warning []row
	if !t.yes {
		warning = []row{{"Go on only if the absent members have never run with these. Otherwise they may hold the data, and this begins a second, empty " + subject + "."}}
	}
	if err := t.confirm(warning, fmt.Sprintf("begin a new %s with %s", subject, names)); err != nil {
		return err
	}
	body, _ := json.Marshal(object{"ids": t.args}) // it cannot fail
	return t.change(ctx, post("/found", body), fmt.Sprintf("The new %s has begun with %s. Each other node of Peers joins when it starts.", subject, names))
}
