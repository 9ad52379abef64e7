package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// The rows of features measure what a reader of the feed or a witness does to the rate. Each is compared with the row
// without it, in the same round.

// feature is what a row has beyond three data members.
type feature string

const (
	noFeature        feature = "plain"
	readerOnLeader   feature = "reader-on-leader"
	readerOnFollower feature = "reader-on-follower"
	withWitness      feature = "witness"
)

var featureLabels = map[feature]string{
	noFeature:        "three data members",
	readerOnLeader:   "a reader on the leader",
	readerOnFollower: "a reader on a follower",
	withWitness:      "two data members and a witness",
}

// featureRows puts the plain row among the others, so that little time lies between the two parts of a ratio.
func featureRows() (all []row) {
	for _, callers := range []int{1, 256} {
		for _, f := range []feature{readerOnLeader, noFeature, readerOnFollower, withWitness} {
			all = append(all, row{Kind: features, Bytes: 128, Callers: callers, Feature: f})
		}
	}
	return all
}

// featureRate is [task.steady] with the row's feature.
func (t task) featureRate(ctx context.Context, p peer, s samples) error {
	c, err := t.open(ctx, p, t.options())
	if err != nil {
		return err
	}
	finish, err := t.Row.Feature.begin(ctx, c)
	if err != nil {
		return err
	}
	if err := t.measureLoad(proposals(c, t.Row, t.Dir), s); err != nil {
		return err
	}
	if err := finish(); err != nil {
		return err
	}
	if _, err := t.awaitEqual(ctx, c); err != nil {
		return err
	}
	return c.close()
}

// begin returns once the feature is at work. finish is called after the load.
func (f feature) begin(ctx context.Context, c *cluster) (finish func() error, err error) {
	leader := (*c.leader.Load()).(*ourNode)
	switch f {
	case readerOnLeader:
		return followFeed(ctx, leader)
	case readerOnFollower:
		i, err := c.follower()
		if err != nil {
			return nil, err
		}
		return followFeed(ctx, c.nodes[i].(*ourNode))
	case withWitness:
		last := len(c.nodes) - 1
		return func() error { return errors.Join(checkWitnessVotes(leader.Node), c.closeNode(last)) }, awaitWitness(ctx, leader.Node)
	default:
		return func() error { return nil }, nil
	}
}

// writeFeatureCosts compares each row of features with the plain one of the same round.
func writeFeatureCosts(w io.Writer, rs results) {
	var body strings.Builder
	for _, r := range featureRows() {
		base := r
		base.Feature = noFeature
		share, isMeasured := divided(r.name(), rate, rs.byRound(), func(of results) (float64, bool) { return of.median(base.name(), ours, rate) })
		if !isMeasured {
			continue
		}
		figure := func(m metric) float64 { return medianOf(rs.values(r.name(), ours, m)) }
		fmt.Fprintf(&body, "| %s | %s | %s | %s | %s |\n", r.label(), grouped(figure(rate), 0), times(share, true),
			grouped(figure(p50), 0), grouped(figure(cpuMicros), 1))
	}
	if body.Len() > 0 {
		writeHead(w, "This library: with a reader of the feed, or with a witness",
			[]string{"", "commands per second", "times three data members without a reader", "median latency, µs", "CPU per command, µs"})
		fmt.Fprint(w, body.String())
	}
}
