package main

import (
	"context"
	"errors"
)

// feature is what a row has beyond three data members and plain calls. Only this library is measured with one.
type feature string

const (
	noFeature        feature = "nothing" // names the row with which the others are compared
	session          feature = "session" // which the callers of a member share
	mutualTLS        feature = "tls"
	readerOnLeader   feature = "reader-on-leader" // of the feed
	readerOnFollower feature = "reader-on-follower"
	witness          feature = "witness"      // in the place of the last member
	lateWitness      feature = "late-witness" // which joins a cluster that has its state
	rateLimit        feature = "rate-limit"   // the default SnapshotRate, which the other moves lift
)

// begin returns once the feature is at work in a cluster of nodes. finish is called after the load.
func (f feature) begin(ctx context.Context, c *cluster) (finish func() error, err error) {
	switch leader := *c.leader.Load(); f {
	case readerOnLeader:
		return followFeed(ctx, leader.(*ourNode))
	case readerOnFollower:
		return followFeed(ctx, c.follower().(*ourNode))
	case witness:
		n := leader.(*ourNode).Node
		return func() error { return errors.Join(checkWitnessVotes(n), c.closeNode(witnessNode)) }, awaitWitness(ctx, n)
	default:
		return func() error { return nil }, nil
	}
}
