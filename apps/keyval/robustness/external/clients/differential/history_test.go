//go:build long

package differential

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// sent is a request that was sent earlier.
type sent struct {
	number int
	to     string // the keyval node
	call
	answer
	changed bool // anything
}

func (s *sent) String() string {
	return fmt.Sprintf("#%d %s to %s, revision %d: %.400s", s.number, s.name(), s.to, s.revision(), short(s.request))
}

// history is the requests sent so far.
type history []*sent

// about returns the latest requests that changed the subject of another request, oldest first.
func (h history) about(c call, most int) string {
	subject := subjectOf(c.request)
	var found []string
	for _, s := range slices.Backward(h) {
		if len(found) == most {
			break
		}
		if s.changed && subject.overlaps(subjectOf(s.request)) {
			found = append(found, s.String())
		}
	}
	slices.Reverse(found)
	return strings.Join(found, "\n")
}

// subject is what a request is about.
type subject struct {
	ranges [][2]string // start and exclusive end; an empty end means no bound
	leases []int64
	names  []string // of users and roles
}

func subjectOf(request proto.Message) (s subject) {
	eachMessage(request.ProtoReflect(), func(m protoreflect.Message) {
		fields := m.Descriptor().Fields()
		bytesOf := func(name protoreflect.Name) string {
			if f := fields.ByName(name); f != nil && f.Kind() == protoreflect.BytesKind {
				return string(m.Get(f).Bytes())
			}
			return ""
		}
		if from, to := bytesOf("key"), bytesOf("range_end"); from != "" {
			if to = cmp.Or(to, from+"\x00"); to == "\x00" {
				to = ""
			}
			s.ranges = append(s.ranges, [2]string{from, to})
		}
		for _, name := range []protoreflect.Name{"lease", "ID"} {
			if f := fields.ByName(name); f != nil && m.Get(f).Int() != 0 {
				s.leases = append(s.leases, m.Get(f).Int())
			}
		}
		for _, name := range []protoreflect.Name{"name", "user", "role"} {
			if f := fields.ByName(name); f != nil && f.Kind() == protoreflect.StringKind {
				s.names = append(s.names, m.Get(f).String())
			}
		}
	})
	return s
}

func (s *subject) overlaps(other subject) bool {
	for _, a := range s.ranges {
		for _, b := range other.ranges {
			if (a[1] == "" || b[0] < a[1]) && (b[1] == "" || a[0] < b[1]) {
				return true
			}
		}
	}
	for _, id := range s.leases {
		if slices.Contains(other.leases, id) {
			return true
		}
	}
	for _, name := range s.names {
		if slices.Contains(other.names, name) {
			return true
		}
	}
	return false
}

var (
	longText = regexp.MustCompile(`"[^" ]{60,}"`)
	spaces   = regexp.MustCompile(` +`) // prototext randomizes whitespace
)

// short formats a message on one line, without long values.
func short(m proto.Message) string {
	text, err := prototext.MarshalOptions{}.Marshal(m)
	if err != nil {
		return err.Error()
	}
	return spaces.ReplaceAllString(longText.ReplaceAllStringFunc(string(text), func(value string) string {
		return fmt.Sprintf("%s..."+`" (%d bytes)`, value[:20], len(value)-2)
	}), " ")
}

// difference shows the texts of two answers from the point at which they differ.
func difference(want, got answer) (string, string) {
	a, b := textOf(want), textOf(got)
	at := 0
	for at < len(a) && at < len(b) && a[at] == b[at] {
		at++
	}
	show := func(text string) string {
		from, to := max(0, at-200), min(len(text), at+500)
		if from > 0 {
			return "..." + text[from:to]
		}
		return text[from:to]
	}
	return show(a), show(b)
}

func textOf(a answer) string {
	if a.err != nil {
		s := status.Convert(a.err)
		return fmt.Sprintf("error %v: %s", s.Code(), s.Message())
	}
	return short(a.Message)
}
