package timeline

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/bytesize"
)

// Change records what a log entry has changed; see [node.Config].
func (r *Recorder) Change(c node.Change) {
	if c.At.Unix() <= 0 {
		return // with the time of applying it, each replay would date it anew
	}
	var all changes
	all.members(c.Before.Members, c.After.Members)
	all.encryption(c.Before.Encryption, c.After.Encryption)
	if c.Restored { // its users may be thousands
		replaced := "keys"
		if c.Before.Access.Hash() != c.After.Access.Hash() {
			replaced = "keys, users, roles and tokens"
		}
		all.add(api.TimelineEvent{Kind: api.KindRestore, Severity: warning}, "a backup was restored, and replaced all %s", replaced)
	} else if c.Before.Access != c.After.Access {
		all.users(c.Before.Access, c.After.Access)
		all.roles(c.Before.Access, c.After.Access)
	}
	if !c.Restored {
		all.quotas(c.Before.Quotas, c.After.Quotas)
	}
	all.enforcement(c.Before.Access.Enforced(), c.After.Access.Enforced())
	all.settings(c.Before.Settings, c.After.Settings)
	all.format(c.Before.MinVersion, c.After.MinVersion)

	r.mu.Lock()
	defer r.mu.Unlock()
	for i, e := range all {
		e.At, e.ID = c.At, fmt.Sprintf("log/%d/%d/%d", c.Term, c.Index, i)
		if u, known := c.Before.Access.UserByID(c.User); known {
			e.User = u.Name()
		}
		r.add(e)
	}
}

// changes collects the events of one log entry.
type changes []api.TimelineEvent

func (c *changes) add(e api.TimelineEvent, format string, a ...any) {
	e.Message = fmt.Sprintf(format, a...)
	*c = append(*c, e)
}

// differing calls f for each name whose item is not the same in two lists. An absent item is nil.
func differing[T any](before, after []*T, name func(*T) string, f func(name string, was, is *T)) {
	for len(before) > 0 && len(after) > 0 && before[0] == after[0] { // rules share what has not changed
		before, after = before[1:], after[1:]
	}
	old := make(map[string]*T, len(before))
	for _, was := range before {
		old[name(was)] = was
	}
	for _, is := range after {
		if was := old[name(is)]; was != is {
			f(name(is), was, is)
		}
		delete(old, name(is))
	}
	for _, was := range before {
		if old[name(was)] != nil {
			f(name(was), was, nil)
		}
	}
}

func (c *changes) members(before, after []*pb.Member) {
	differing(before, after, (*pb.Member).GetId, func(id string, was, is *pb.Member) {
		switch {
		case is == nil:
			c.add(api.TimelineEvent{Kind: api.KindMemberRemoved, Node: id}, "%s was removed from the cluster", id)
		case was == nil:
			c.add(api.TimelineEvent{Kind: api.KindMemberJoined, Node: id}, "%s joined the cluster", id)
		default:
			if what := memberChanges(was, is); what != nil {
				e := api.TimelineEvent{Kind: api.KindMemberChanged, Node: id}
				if was.GetDrained() != is.GetDrained() {
					markDrained(&e, is.GetDrained())
				}
				c.add(e, "%s %s", id, list(what))
			}
		}
	})
}

// markDrained records in e that it drained its member, or ended that.
func markDrained(e *api.TimelineEvent, drained bool) {
	if e.Subject, e.Old, e.New = "drained", "on", "off"; drained {
		e.Old, e.New = e.New, e.Old
	}
}

func memberChanges(was, is *pb.Member) (what []string) {
	say := func(changed bool, text string) {
		if changed {
			what = append(what, text)
		}
	}
	votes := func(m *pb.Member) bool { return !m.GetJoining() && !m.GetNonvoting() }
	say(was.GetIncarnation() != 0 && was.GetIncarnation() != is.GetIncarnation(), "has a new data directory")
	say(!votes(was) && votes(is), "became a voter")
	say(votes(was) && !votes(is), "no longer votes")
	say(!was.GetDrained() && is.GetDrained(), "was drained")
	say(was.GetDrained() && !is.GetDrained(), "is no longer drained")
	say(was.GetHttpAddr() != is.GetHttpAddr(), "has the HTTP address "+is.GetHttpAddr())
	say(was.GetRaftAddr() != is.GetRaftAddr(), "has the Raft address "+is.GetRaftAddr())
	say(was.GetLogStore() != is.GetLogStore(), "uses the log store "+is.GetLogStore())
	say(was.GetTransport() != is.GetTransport(), "uses the transport "+is.GetTransport())
	say(was.GetCommandVersion() != is.GetCommandVersion(), fmt.Sprintf("accepts formats up to %d", is.GetCommandVersion()))
	return what
}

// format records the end of an upgrade. A rise from 1 is part of founding a cluster.
func (c *changes) format(was, is uint32) {
	if was > 1 && was != is {
		e := api.TimelineEvent{Kind: api.KindSettingChanged, Subject: "format", Old: fmt.Sprint(was), New: fmt.Sprint(is)}
		c.add(e, "the format rose from %d to %d, which earlier releases cannot read", was, is)
	}
}

var encryptionSteps = map[pb.Encryption]string{
	pb.Encryption_ENCRYPTION_UNSPECIFIED: "the cluster no longer encrypts its traffic",
	pb.Encryption_ENCRYPTION_ACCEPTED:    "the members accept TLS, and connect to each other in plain text",
	pb.Encryption_ENCRYPTION_SENT:        "the members connect to each other with TLS, and accept plain text",
	pb.Encryption_ENCRYPTION_REQUIRED:    "the cluster requires TLS",
}

func (c *changes) encryption(was, is fsm.Encryption) {
	if is.Authority != was.Authority && is.Authority != "" {
		c.add(api.TimelineEvent{Kind: api.KindCertificate, Subject: "authority"}, "the cluster has a new certificate authority")
	}
	if is.Step != was.Step {
		c.add(api.TimelineEvent{Kind: api.KindCertificate, Subject: "encryption"}, "%s", encryptionSteps[is.Step])
	}
}

func (c *changes) enforcement(was, is bool) {
	if is && !was {
		c.add(api.TimelineEvent{Kind: api.KindAccessChanged, Old: "off", New: "on"}, "authentication was enabled")
	}
	if was && !is {
		c.add(api.TimelineEvent{Kind: api.KindAccessChanged, Severity: warning, Old: "on", New: "off"}, "authentication was disabled")
	}
}

func (c *changes) settings(before, after *pb.Settings) {
	fields := after.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Kind() != protoreflect.Uint64Kind {
			continue
		}
		if was, is := before.ProtoReflect().Get(f).Uint(), after.ProtoReflect().Get(f).Uint(); was != is {
			e := api.TimelineEvent{Kind: api.KindSettingChanged, Subject: string(f.Name()), Old: strconv.FormatUint(was, 10), New: strconv.FormatUint(is, 10)}
			c.add(e, "the setting %s changed from %d to %d", f.Name(), was, is)
		}
	}
}

func (c *changes) quotas(before, after []fsm.Quota) {
	limits := func(all []fsm.Quota) map[string]string {
		texts := make(map[string]string)
		for _, q := range all {
			var both []string
			if q.MaxBytes > 0 {
				both = append(both, bytesize.Format(q.MaxBytes))
			}
			if q.MaxKeys > 0 {
				both = append(both, fmt.Sprintf("%d keys", q.MaxKeys))
			}
			texts[q.Prefix] = list(both)
		}
		return texts
	}
	was, is := limits(before), limits(after)
	for _, q := range slices.Concat(before, after) {
		if was[q.Prefix] == is[q.Prefix] {
			continue
		}
		w := api.PrefixWarning{Message: "no longer has a quota"}
		if utf8.ValidString(q.Prefix) {
			w.Prefix = q.Prefix
		}
		if is[q.Prefix] != "" {
			w.Message = "has a quota of " + is[q.Prefix]
		}
		c.add(api.TimelineEvent{Kind: api.KindQuotaChanged, Subject: w.Prefix, Old: was[q.Prefix], New: is[q.Prefix]}, "%s", w)
		was[q.Prefix] = is[q.Prefix]
	}
}

func (c *changes) users(before, after *access.Rules) {
	differing(before.Users(), after.Users(), (*access.User).Name, func(name string, was, is *access.User) {
		var what []string
		switch {
		case is == nil:
			what = []string{"was deleted"}
		case was == nil:
			what = append([]string{"was added"}, gainsAndLosses("role", nil, is.Roles())...)
		default:
			if what = gainsAndLosses("role", was.Roles(), is.Roles()); was.Password() != is.Password() {
				what = append(what, "has a new password")
			}
		}
		if what != nil {
			c.add(api.TimelineEvent{Kind: api.KindUserChanged, Subject: name}, "the user %s %s", name, list(what))
		}
	})
}

func (c *changes) roles(before, after *access.Rules) {
	rights := func(r *pb.Role) (names []string) {
		for _, right := range r.GetRights() {
			names = append(names, access.NameOf(right))
		}
		return names
	}
	samePermission := func(a, b *pb.Permission) bool { return proto.Equal(a, b) }
	differing(before.Roles(), after.Roles(), (*pb.Role).GetName, func(name string, was, is *pb.Role) {
		what := gainsAndLosses("permission", rights(was), rights(is))
		switch {
		case is == nil:
			what = []string{"was deleted"}
		case was == nil:
			what = append([]string{"was added"}, what...)
		case !slices.EqualFunc(was.GetPermissions(), is.GetPermissions(), samePermission):
			what = append(what, "has different permissions on keys") // which keys is not for the timeline
		}
		if what != nil {
			c.add(api.TimelineEvent{Kind: api.KindRoleChanged, Subject: name}, "the role %s %s", name, list(what))
		}
	})
}

func gainsAndLosses(noun string, was, is []string) (what []string) {
	for _, name := range is {
		if !slices.Contains(was, name) {
			what = append(what, "gained the "+name+" "+noun)
		}
	}
	for _, name := range was {
		if !slices.Contains(is, name) {
			what = append(what, "lost the "+name+" "+noun)
		}
	}
	return what
}

// list joins words as in "a, b and c".
func list(words []string) string {
	if len(words) < 2 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:len(words)-1], ", ") + " and " + words[len(words)-1]
}
