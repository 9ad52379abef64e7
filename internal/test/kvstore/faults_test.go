package kvstore_test

import (
	"math/rand/v2"
	"time"
)

// Each fault begins with a healthy cluster under load, and ends with all processes running. Its moments are random,
// and the verdict does not depend on them.

func anyOf(members []*member) *member { return members[rand.IntN(len(members))] }

// crash kills after a random delay, so that the moment is unrelated to an acknowledgement.
func crash(victims ...*member) {
	time.Sleep(rand.N(20 * time.Millisecond))
	kill(victims...)
}

// revive starts a killed process, half of the times without its data. Some are killed again while they start or rejoin.
func (c *cluster) revive(m *member) (wasKilledAgain bool) {
	c.t.Helper()
	if rand.IntN(2) == 0 || c.wipes == 0 {
		c.wipe(m)
	}
	wasKilledAgain = rand.IntN(3) == 0
	if wasKilledAgain {
		c.launch(m)
		time.Sleep(rand.N(200 * time.Millisecond))
		kill(m)
	}
	c.start(m)
	return wasKilledAgain
}

func (c *cluster) killAny() {
	victim := anyOf(c.members)
	crash(victim)
	time.Sleep(rand.N(time.Second)) // sometimes long enough for an election
	c.revive(victim)
}

// killAll brings the processes back in any order. The last may have lost its data.
func (c *cluster) killAll() {
	crash(c.members...)
	last := anyOf(c.members)
	c.start(c.others(last)...)
	c.revive(last)
}

func (c *cluster) killLeader() {
	leader, _ := c.awaitLeader()
	c.outlast(leader)
}

func (c *cluster) killFollower() {
	_, followers := c.awaitLeader()
	c.outlast(anyOf(followers))
}

// outlast keeps a process down until the others have served without it. It returns with its data.
func (c *cluster) outlast(victim *member) {
	crash(victim)
	c.awaitWrites(1 + rand.IntN(50))
	c.awaitIncrements()
	c.start(victim)
}

// rejoin starts a founder without its data, as a node that only knows whom to ask.
func (c *cluster) rejoin() {
	victim := anyOf(c.members)
	crash(victim)
	c.wipe(victim)
	victim.flags = []string{joinFlag(c.others(victim)...)}
	c.start(victim)
}

// freezeLeader freezes the leader until another one serves. The old leader resumes in the belief that it still leads.
func (c *cluster) freezeLeader() {
	leader, _ := c.awaitLeader()
	leader.Freeze()
	c.awaitIncrements()
	leader.Thaw()
}

// freezeLeaderAndKillAnother leaves no majority. Afterwards the leader continues with the restarted node, or is replaced.
func (c *cluster) freezeLeaderAndKillAnother() {
	leader, followers := c.awaitLeader()
	leader.Freeze()
	victim := anyOf(followers)
	crash(victim)
	time.Sleep(rand.N(2 * time.Second))
	if rand.IntN(2) == 0 {
		leader.Thaw()
	}
	c.start(victim)
	leader.Thaw()
}
