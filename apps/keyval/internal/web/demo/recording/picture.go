package recording

import "slices"

// Picture is the state of the whole cluster at one moment: the sum of all events so far.
type Picture struct {
	Setup    Setup      `json:"setup"`
	Nodes    []Node     `json:"nodes"`
	Logs     []Log      `json:"logs"`
	Cuts     []Cut      `json:"cuts"`
	Flights  []Message  `json:"flights"`  // messages in flight
	Requests []Request  `json:"requests"` // the latest client requests
	Scene    SceneState `json:"scene"`
}

// Setup is a cluster's configuration, with times in milliseconds. As an event, it marks the
// start of a new cluster.
type Setup struct {
	Nodes    []string `json:"nodes"`
	Scale    float64  `json:"scale"`    // how many times slower than in production
	Patience float64  `json:"patience"` // the election timeout
	Latency  float64  `json:"latency"`  // of a message
}

// Node is the state that a node reports.
type Node struct {
	ID       string     `json:"id"`
	Up       bool       `json:"up"`
	Role     string     `json:"role"` // leader, follower or candidate
	Term     uint64     `json:"term"`
	Vote     string     `json:"vote"`     // whom it voted for in that term
	PreVote  bool       `json:"pre_vote"` // it is a candidate that has not started an election yet
	Leader   string     `json:"leader"`   // whom it follows
	Commit   uint64     `json:"commit"`
	Applied  uint64     `json:"applied"`
	Snapshot uint64     `json:"snapshot"` // last entry that its newest snapshot covers
	SlowDisk bool       `json:"slow_disk"`
	Heard    float64    `json:"heard"` // when it last heard from a leader
	Keys     []KeyValue `json:"keys"`  // the first ones, as a reader of this node sees them
}

// KeyValue is a key with its value, shortened.
type KeyValue struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// Log is a change to a node's log: the entries starting at From are replaced, and those before
// First are removed. In a [Picture] it is the whole log.
type Log struct {
	Node    string  `json:"node"`
	First   uint64  `json:"first"`
	From    uint64  `json:"from"`
	Entries []Entry `json:"entries"`
}

// Entry is an entry of a log.
type Entry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Kind  string `json:"kind"` // write, delete, noop, members or internal
	Text  string `json:"text"`
}

// Cut is a direction in which all messages are dropped.
type Cut struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// Message is a request or response between nodes that was just sent.
type Message struct {
	At      float64 `json:"at"` // the time of its event
	Call    uint64  `json:"call"`
	Answer  bool    `json:"answer"`
	From    string  `json:"from"`
	To      string  `json:"to"`
	Kind    string  `json:"kind"` // heartbeat, append, vote, prevote, poll, snapshot or transfer
	Term    uint64  `json:"term"`
	First   uint64  `json:"first,omitempty"` // of the entries that it carries
	Last    uint64  `json:"last,omitempty"`
	Granted bool    `json:"granted"` // a positive response
	Travels float64 `json:"travels"` // milliseconds
	Lost    bool    `json:"lost"`
}

// Loss is a message that was dropped in flight.
type Loss struct {
	Call   uint64 `json:"call"`
	Answer bool   `json:"answer"`
}

// Request is a client request. Later events with the same ID report its outcome.
type Request struct {
	ID     uint64 `json:"id"`
	Node   string `json:"node"` // the node that received it
	Read   bool   `json:"read"`
	Delete bool   `json:"delete"`
	Key    string `json:"key"`
	Value  string `json:"value"`
	State  string `json:"state"` // waiting, done, refused or unknown
	Text   string `json:"text"`
}

// SceneState is the progress of a guided scene. The zero value means no scene.
type SceneState struct {
	Name  string   `json:"name"`
	Said  []string `json:"said"`  // all of its texts so far
	Focus []string `json:"focus"` // nodes that the last one is about
	Over  bool     `json:"over"`

	// Waiting means that the scene does nothing until the user continues.
	Waiting bool `json:"waiting"`
	// Hold means that the last text describes a passing state. The page stops its playback
	// here until the user continues.
	Hold bool `json:"hold"`
}

const (
	maxEntries  = 64 // entries shown per log
	maxRequests = 6
	maxFlights  = 256
)

// apply folds an event into the picture.
func (p *Picture) apply(at float64, what any) {
	switch e := what.(type) {
	case Setup:
		*p = Picture{Setup: e, Scene: p.Scene}
	case Node:
		p.setNode(e)
	case Log:
		p.changeLog(e)
	case []Cut:
		p.Cuts = e
	case Message:
		p.removeArrived(at)
		if !e.Lost && len(p.Flights) < maxFlights {
			p.Flights = append(p.Flights, e)
		}
	case Loss:
		p.Flights = slices.DeleteFunc(p.Flights, func(m Message) bool { return m.Call == e.Call && m.Answer == e.Answer })
	case Request:
		p.Requests = slices.DeleteFunc(p.Requests, func(r Request) bool { return r.ID == e.ID })
		p.Requests = append(p.Requests, e)
		p.Requests = p.Requests[max(0, len(p.Requests)-maxRequests):]
	case SceneState:
		p.Scene = e
	}
}

func (p *Picture) setNode(n Node) {
	i := slices.IndexFunc(p.Nodes, func(o Node) bool { return o.ID == n.ID })
	if i < 0 {
		p.Nodes = append(p.Nodes, n)
		return
	}
	p.Nodes[i] = n
}

// removeArrived removes the messages that have arrived.
func (p *Picture) removeArrived(now float64) {
	p.Flights = slices.DeleteFunc(p.Flights, func(m Message) bool { return m.At+m.Travels <= now })
}

func (p *Picture) changeLog(change Log) {
	i := slices.IndexFunc(p.Logs, func(l Log) bool { return l.Node == change.Node })
	if i < 0 {
		i = len(p.Logs)
		p.Logs = append(p.Logs, Log{Node: change.Node})
	}
	l := &p.Logs[i]
	kept := slices.DeleteFunc(l.Entries, func(e Entry) bool { return e.Index >= change.From })
	kept = append(kept, change.Entries...)
	kept = slices.DeleteFunc(kept, func(e Entry) bool { return e.Index < change.First })
	l.First, l.Entries = change.First, kept[max(0, len(kept)-maxEntries):]
}
