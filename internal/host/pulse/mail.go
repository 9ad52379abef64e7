package pulse

import proto "github.com/raft/raft/internal/proto"

// mail is what the replicas at one end of a link have to say. It keeps one notice for each group, which bounds it.
type mail struct {
	order    []proto.GroupID
	latest   map[proto.GroupID]proto.SleepNotice
	sleepers map[proto.GroupID]bool // whose last notice has offered sleep, or agreed to it
}

func (m *mail) add(n proto.SleepNotice) {
	if m.latest == nil {
		m.latest = map[proto.GroupID]proto.SleepNotice{}
	}
	if m.sleepers == nil {
		m.sleepers = map[proto.GroupID]bool{}
	}
	if _, isQueued := m.latest[n.Group]; !isQueued {
		m.order = append(m.order, n.Group)
	}
	m.latest[n.Group] = n
	if n.Sleeps {
		m.sleepers[n.Group] = true
	} else {
		delete(m.sleepers, n.Group)
	}
}

// take removes the notices for one message.
func (m *mail) take() (notices []proto.SleepNotice, hasMore bool) {
	for _, group := range m.order[:min(len(m.order), proto.MaxNotices)] {
		notices = append(notices, m.latest[group])
		delete(m.latest, group)
	}
	if m.order = m.order[len(notices):]; len(m.order) == 0 {
		m.order, m.latest = nil, nil
	}
	return notices, len(m.order) > 0
}
