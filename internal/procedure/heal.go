package procedure

// HealIfMissed runs on a node that waits to be added. It may have lost an earlier disk, and then no
// caller will add it. So once a leader addresses another incarnation, it asks to join as the member that it was.
type HealIfMissed struct{ join *joinCluster }

func (p *HealIfMissed) Step(m *StepContext) Action {
	if p.join == nil {
		switch {
		case m.Ended != nil || m.Configuration.Index > 0:
			return Finish{}
		case !m.IsMissed || m.NewLeader == "":
			return Await{Call: true}
		}
		p.join, m.Result = newJoinCluster(m.Settings), ActionResult{}
		p.join.request.KeepsRole = true
	}
	return p.join.Step(m)
}
