package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

const membersAbout = `ROLE is leader, voter or nonvoter; a drained member avoids being the leader, and
a joining member is still catching up. STATE is the state that each member
reports. LAST CONTACT is how long ago the leader heard from the member, which
only the leader knows.

keyval members COMMAND NODE changes a member: lead, drain, undrain, promote,
demote or remove. Add -h to a command for details.
`

// membersCommand is keyval members.
func membersCommand() *cmdline.Command {
	var remove, lead string
	var force bool
	return define(&cmdline.Command{
		Name: "members", Summary: "list the members of the cluster",
		Aliases: []string{"member"}, Subcommands: memberCommands(),
		Brief: "transfer leadership; drain, promote, demote or remove a member",
		About: cmdline.Prose(membersAbout),
		Examples: `
  keyval members -endpoints node0:11000
`,
		Flags: []*cmdline.Setting{
			{Name: "remove", Arg: "NODE", NoEnv: true, Usage: "same as keyval members remove NODE", Parse: cmdline.Text(&remove, cmdline.CheckID)},
			{Name: "lead", Arg: "NODE", NoEnv: true, Usage: "same as keyval members lead NODE", Parse: cmdline.Text(&lead, checkSuccessor)},
			{Name: "force", NoEnv: true, Usage: "with -remove, proceed even if too few other members respond", Parse: cmdline.Bool(&force)},
		},
	}, action{
		checksMembers: true,
		run: func(ctx context.Context, s *session) error {
			switch {
			case remove != "" && lead != "":
				return cmdline.Usagef("-remove and -lead are mutually exclusive: run one after the other")
			case lead != "":
				return s.moveLeadership(ctx, lead)
			case remove != "":
				return s.removeMember(ctx, remove, force)
			case force:
				return cmdline.Usagef("-force needs -remove NODE")
			}
			return listMembers(ctx, s)
		},
	})
}

// memberState is a member with the state that it reports.
type memberState struct {
	api.Member
	State string `json:"state"`
}

// sortedMembers returns the members in the order of the web page.
func sortedMembers(all []api.Member) []api.Member {
	return slices.SortedFunc(slices.Values(all), func(a, b api.Member) int { return compareIDs(a.ID, b.ID) })
}

var idPart = regexp.MustCompile(`\d+|.`)

// compareIDs orders node IDs as the web page does: punctuation before numbers before letters, numbers
// by value, and by case only if nothing else differs.
func compareIDs(a, b string) int {
	rank := func(part string) string {
		if i := strings.Index("_-:.", part); i >= 0 {
			return fmt.Sprint("0", i)
		}
		if part[0] >= '0' && part[0] <= '9' {
			part = strings.TrimLeft(part, "0")
			return fmt.Sprintf("1%03d%s", len(part), part)
		}
		return "2" + strings.ToLower(part)
	}
	order := slices.CompareFunc(idPart.FindAllString(a, -1), idPart.FindAllString(b, -1), func(a, b string) int { return cmp.Compare(rank(a), rank(b)) })
	return cmp.Or(order, cmp.Compare(b, a)) // lower case first
}

func listMembers(ctx context.Context, s *session) error {
	c, err := s.Members(ctx)
	if err != nil {
		return err
	}
	if len(s.endpoints) > 1 { // Members answers even if they belong to different clusters
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := s.Settings(ctx); errors.Is(err, client.ErrSeveralClusters) {
			return err
		}
	}
	c.Members = sortedMembers(c.Members)
	var asked []string
	for _, m := range c.Members {
		asked = append(asked, memberURL(c, m))
	}
	answers, errs := s.ask(ctx, asked)
	all := make([]memberState, len(c.Members))
	for i, m := range c.Members {
		all[i] = memberState{m, answers[i].Node.State}
		switch id := answers[i].ClusterID; {
		case errs[i] != nil:
			all[i].State = stateAfter(errs[i])
		case id != "" && id != c.ClusterID:
			all[i].State = "other cluster"
		case answers[i].Node.ID != m.ID: // as behind a load balancer
			all[i].State = "unknown"
		}
	}
	if s.format == formatJSON {
		return s.json(struct {
			api.Cluster
			Members []memberState `json:"members"`
		}{c, all})
	}
	rows := [][]string{{"NODE", "ROLE", "STATE", "HTTP", "RAFT", "LOG STORE", "LAST CONTACT"}}
	for _, m := range all {
		contact := "-"
		if m.LastContactMS != nil {
			contact = (time.Duration(*m.LastContactMS) * time.Millisecond).String()
		}
		rows = append(rows, []string{m.ID, roleOf(m.Member), m.State, m.HTTPAddr, m.RaftAddr, m.LogStore, contact})
	}
	err = s.table(rows...)
	for _, w := range c.Warnings {
		err = errors.Join(err, s.line(w))
	}
	return err
}

// roleOf returns the member's role as a single word, for scripts that parse columns.
func roleOf(m api.Member) string {
	role := m.Role
	if m.Joining {
		role += ",joining"
	}
	if m.Drained {
		role += ",drained"
	}
	return role
}

// memberCommands are keyval members list, and the commands that change a member.
func memberCommands() []*cmdline.Command {
	var force bool
	formats := []format{formatTable, formatJSON}
	drain := changeCommand("drain", "keep a member from being the leader", drainAbout, api.MemberChange{Drained: new(true)})
	drain.Examples = `
  # Keep node1 from leading while its machine is serviced.
  keyval members drain node1
  keyval members undrain node1
`
	return []*cmdline.Command{
		define(&cmdline.Command{
			Name: "members list", Summary: "list the members of the cluster",
			About: cmdline.Prose(membersAbout),
		}, action{
			checksMembers: true,
			run:           listMembers,
		}),
		define(&cmdline.Command{
			Name: "members lead", Args: "[NODE]", Summary: "transfer leadership to NODE, or to any other member",
			About: cmdline.Prose("No write is lost, and clients that retry see no failures. Leadership cannot be\ntransferred to a drained member.\n"),
			Examples: `
  keyval members lead node2
`,
		}, action{
			formats: formats,
			run: func(ctx context.Context, s *session) error {
				if len(s.args) == 0 {
					return s.moveLeadership(ctx, anyOther)
				}
				if err := checkSuccessor(s.args[0]); err != nil {
					return badNode(s.args[0], err)
				}
				return s.moveLeadership(ctx, s.args[0])
			},
		}),
		drain,
		changeCommand("undrain", "let a drained member be the leader again", "The member becomes leader when it is next elected, or with keyval members lead NODE.\n",
			api.MemberChange{Drained: new(false)}),
		changeCommand("promote", "make a nonvoter a voter", "The member must be running and keeping up with the leader.\n", api.MemberChange{Votes: new(true)}),
		changeCommand("demote", "make a voter a nonvoter", demoteAbout, api.MemberChange{Votes: new(false)}),
		define(&cmdline.Command{
			Name: "members remove", Args: "NODE", Summary: "remove a member from the cluster",
			Aliases: []string{"delete", "del"},
			About:   cmdline.Prose("The node shuts down by itself. It can join again after keyval rejoin DIR.\n"),
			Examples: `
  keyval members remove node2
`,
			Flags: []*cmdline.Setting{{Name: "force", NoEnv: true, Usage: "remove the member even if too few other members respond", Parse: cmdline.Bool(&force)}},
		}, action{
			formats: formats,
			run: func(ctx context.Context, s *session) error {
				if err := cmdline.CheckID(s.args[0]); err != nil {
					return badNode(s.args[0], err)
				}
				return s.removeMember(ctx, s.args[0], force)
			},
		}),
	}
}

const (
	drainAbout = `The member still votes and serves requests. If it is the leader, it transfers
leadership first. Until keyval members undrain NODE, even across restarts, it
leads only when no other member can.
`
	demoteAbout = `The member still receives all writes and serves reads. Writes do not wait for
it, and it does not count toward a majority. The command is refused if too few
of the other voters respond.
`
)

// changeCommand returns keyval members NAME NODE, which applies a change to a member.
func changeCommand(name, summary, about string, to api.MemberChange) *cmdline.Command {
	return define(&cmdline.Command{
		Name: "members " + name, Args: "NODE", Summary: summary,
		About: cmdline.Prose(about),
	}, action{
		run: func(ctx context.Context, s *session) error {
			if err := cmdline.CheckID(s.args[0]); err != nil {
				return badNode(s.args[0], err)
			}
			m, err := s.ChangeMember(ctx, s.args[0], to)
			if err != nil {
				return err
			}
			if s.format == formatJSON {
				return s.json(m)
			}
			return s.line(m.ID, changed(m, to))
		},
	})
}

// changed describes the state of m after the change.
func changed(m api.Member, to api.MemberChange) string {
	switch {
	case to.Drained != nil && !*to.Drained:
		return "is no longer drained"
	case to.Drained != nil && m.Role == "leader":
		return "is drained, but remains the leader until another member can take over"
	case to.Drained != nil:
		return "is drained"
	case *to.Votes && m.Joining:
		return "will be a voter once it has caught up"
	case *to.Votes:
		return "is a voter"
	}
	return "is a nonvoter"
}

func badNode(id string, err error) error { return cmdline.Usagef("NODE %q: %w", id, err) }

// anyOther means "any other member" in place of an ID. It is not a valid member ID.
const anyOther = "-"

func checkSuccessor(id string) error {
	if id == anyOther {
		return nil
	}
	return cmdline.CheckID(id)
}

func (s *session) moveLeadership(ctx context.Context, id string) error {
	if id == anyOther {
		id = ""
	}
	leader, err := s.MoveLeadership(ctx, id)
	if err != nil {
		return err
	}
	if s.format == formatJSON {
		return s.json(api.LeadRequest{ID: leader})
	}
	return s.line(leader, "leads")
}

func (s *session) removeMember(ctx context.Context, id string, force bool) error {
	if err := s.RemoveMember(ctx, id, force); err != nil {
		return err
	}
	if s.format == formatJSON {
		return s.json(api.RemoveResponse{ID: id})
	}
	return s.line("removed", id)
}
