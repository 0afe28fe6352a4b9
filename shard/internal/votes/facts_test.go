package votes

import (
	"millrace/shard/epoch"
	"millrace/shard/witness"
)

// This file gathers the facts for the rules from a world, as package shard does from real replicas.

// model runs steps on a world. One goroutine uses it.
type model struct {
	world
	rules Rules
	harm  string // the first promise that was broken
	early bool   // no wait for a voter is over

	lists   map[records]*epoch.List
	answers [2][nodes]Answer // memory for a survey and an inquiry
}

func newModel(rules Rules) *model { return &model{rules: rules, lists: map[records]*epoch.List{}} }

func (m *model) list(l *records) *epoch.List {
	list := m.lists[*l]
	if list == nil {
		list = new(epoch.List)
		for i := uint8(1); i <= l.last; i++ {
			author := uint64(0)
			if r := l.at[i]; r.write {
				author = 1 + uint64(r.by.node+nodes*r.by.starts)
			}
			list.Append(l.position(i), author)
		}
		m.lists[*l] = list
	}
	return list
}

func (l *records) position(index uint8) epoch.Position {
	return epoch.Position{Index: uint64(index), Term: uint64(l.at[index].term)}
}

func (r *replica) end() epoch.Position {
	if r.short() {
		return r.state.position(r.state.last)
	}
	return r.log.position(r.log.last)
}

func (d doubt) witnessed() witness.Cause {
	return [...]witness.Cause{witness.Stopped, witness.Stopped, witness.Crashed, witness.Forgot}[d.cause]
}

func (d doubt) floorTerm() Floor { return Floor{uint64(d.floor), setNames[d.floorOf]} }

func (d *doubt) raise(s Survey) {
	floor := d.floorTerm().After(s)
	d.floor = uint8(floor.Term)
	for _, name := range floor.Voters {
		d.floorOf |= only(name[0] - 'A')
	}
}

// voter returns the facts about a replica, before or after all its waits are over.
func (r *replica) voter(late bool) Voter {
	return Voter{
		Node: nodeNames[r.process.node], Doubt: r.doubt.witnessed(), Halted: r.role == halted, Short: r.short(), End: r.end(),
		Floor: r.doubt.floorTerm(), WaitOver: late, DeferOver: late,
	}
}

func (m *model) ownLog(r *replica) Log {
	voters, config := r.log.config()
	return Log{
		Node: nodeNames[r.process.node], Term: uint64(r.term), List: *m.list(&r.log),
		Committed: r.state.position(r.state.last), Voters: setNames[voters], Config: uint64(config),
	}
}

func (m *model) view(r *replica) witness.View {
	if r.role == halted {
		return witness.View{Hosted: true, Halted: true}
	}
	voters, config := r.log.config()
	v := witness.View{
		Hosted: true, Forgot: r.doubt.cause == forgot, Doubts: r.doubt.cause >= crashed,
		Term: uint64(r.term), End: r.end(), Applied: uint64(r.state.last), Voters: setNames[voters], Config: uint64(config),
	}
	switch {
	case r.role == leader:
		v.Log = m.list(&r.log)
	case !voters.has(r.process.node) && r.log.shared(&r.state) == r.state.last:
		v.History = m.list(&r.log)
	}
	return v
}

func (m *model) gather(into []Answer, from nodeSet) []Answer {
	for n := range nodes {
		if from.has(n) {
			into = append(into, Answer{nodeNames[n], m.view(&m.replicas[n])})
		}
	}
	return into
}

// survey asks the voters, of which those in reach answer.
func (m *model) survey(voters, reach nodeSet) Survey {
	return Survey{Voters: setNames[voters], Answers: m.gather(m.answers[0][:0], voters&reach)}
}

// inquire asks all nodes. A node that knows of its loss may have lost the map too, and then awaits only the voters of its log.
func (m *model) inquire(r *replica, c conditions) Inquiry {
	reach := c.reach | only(r.process.node)
	q := Inquiry{Voters: setNames[everyone], Answers: m.gather(m.answers[1][:0], reach), WaitOver: true}
	if c.oldMap && r.doubt.cause == forgot {
		q.Voters, q.Unplaced = setNames[r.log.voters()|only(r.process.node)], true
	}
	return q
}
