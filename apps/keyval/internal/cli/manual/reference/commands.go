package reference

import (
	"fmt"
	"go/ast"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
)

// findCommands lists the commands that have their own help.
func (g *generator) findCommands() {
	var all []string
	for _, cmd := range g.program.Subcommands {
		if cmd.Hidden || cmd.Name == "help" {
			continue
		}
		all, g.commands = append(all, cmd.Name), append(g.commands, cmd.Name)
		for _, sub := range cmd.Subcommands {
			if all = append(all, sub.Name); !cmd.SharesHelp(sub) {
				g.commands = append(g.commands, sub.Name)
			}
		}
	}
	g.prose = newProse(all)
}

func (g *generator) helpOf(command string) cmdline.Help {
	cmd := g.program
	for word := range strings.FieldsSeq(command) {
		cmd = cmd.Subcommand(word)
	}
	return cmd.Help()
}

// usageAndFlags splits the help of a command that runs a node. Its flags have their own page.
func (g *generator) usageAndFlags(command string) (usage, flags cmdline.Help) {
	for blocks := g.helpOf(command); len(blocks) > 0; blocks = blocks[1:] {
		if len(blocks) > 1 && blocks[1].Kind == cmdline.KindFlags {
			flags, blocks = append(flags, blocks[:2]...), blocks[1:]
		} else {
			usage = append(usage, blocks[0])
		}
	}
	return usage, flags
}

var nodeFlags = map[string]string{"serve": "flags.md", "etcd": "flags.md#etcds-flags"}

func (g *generator) commandPages() {
	var p *page
	for _, name := range g.commands {
		if strings.Contains(name, " ") {
			p.printf("## keyval %s", name)
		} else {
			p = g.newPage("commands/"+name+".md", "keyval "+name)
		}
		blocks := g.helpOf(name)
		if summary, ok := strings.CutPrefix(blocks[0].Text, "keyval "+name+": "); ok {
			blocks[0].Text = capitalize(summary)
		}
		if nodeFlags[name] != "" {
			blocks, _ = g.usageAndFlags(name)
		}
		p.help(blocks, "", func(tag string) string {
			if words := strings.Fields(tag); len(words) > 2 && slices.Contains(g.commands, name+" "+words[2]) {
				return "#keyval-" + name + "-" + words[2]
			}
			return ""
		})
		if nodeFlags[name] != "" {
			p.printf("The flags have [their own page](../%s).", nodeFlags[name])
		}
	}
}

func (g *generator) flags(src *source) {
	p := g.newPage("flags.md", "Flags and environment variables")
	p.printf("These flags configure one node, which [`keyval serve`](commands/serve.md) runs. " +
		"A flag overrides its environment variable, an empty variable is ignored, and `KEYVAL_DIR` sets the data directory. " +
		"A `TIME` is in seconds unless it has a unit, as in `500ms`. Limits that apply to the whole cluster are [settings](settings.md).")
	p.printf("Further down are the flags that [connect a command to a cluster](#connection-flags), and [etcd's flags](#etcds-flags).")
	_, flags := g.usageAndFlags("serve")
	p.help(flags[:len(flags)-2], "##", nil) // the last group has only -h
	p.help(session.ConnectionHelp(), "##", nil)

	p.printf("## etcd's flags\n\n[`keyval etcd`](commands/etcd.md) accepts these flags. " +
		"Each has an environment variable, such as `ETCD_DATA_DIR` for `--data-dir`.")
	_, flags = g.usageAndFlags("etcd")
	p.help(flags, "###", nil)

	var ignored []string
	for _, e := range slices.Concat(src.elements("etcdflags.unusedSwitches"), src.elements("etcdflags.unusedValues")) {
		ignored = append(ignored, "--"+src.text("etcdflags", e))
	}
	slices.Sort(ignored)
	p.printf("### Ignored flags\n\nkeyval accepts and logs these flags. It always does what they ask for, or has no equivalent to configure.\n\n%s", codes(ignored))

	var rows [][]string
	for _, e := range src.elements("etcdflags.refused") {
		entry, fields := e.(*ast.KeyValueExpr), map[string]string{}
		for _, e := range entry.Value.(*ast.CompositeLit).Elts {
			field := e.(*ast.KeyValueExpr)
			fields[field.Key.(*ast.Ident).Name] = src.text("etcdflags", field.Value)
		}
		rows = append(rows, []string{code("--" + src.text("etcdflags", entry.Key)), code(fields["harmless"]), p.text(fields["instead"])})
	}
	p.printf("### Refused flags\n\nIgnoring these flags would be surprising, so the node does not start if one of them is in effect.")
	p.table([]string{"flag", "accepted value", "what to do"}, rows)
}

// help adds a help text. Its headings get the given level, or are bold if level is empty. target
// returns what an item links to, and may be nil.
func (p *page) help(blocks cmdline.Help, level string, target func(tag string) string) {
	for i := 0; i < len(blocks); i++ {
		switch b := blocks[i]; {
		case b.Kind == cmdline.KindHeading && level != "":
			p.printf("%s %s", level, strings.TrimSuffix(b.Text, ":"))
		case b.Kind == cmdline.KindHeading && strings.Count(b.Text, " ") < 5:
			p.printf("**%s**", strings.TrimSuffix(b.Text, ":"))
		case b.Kind == cmdline.KindExample:
			text, language := b.Text, "sh"
			if i > 0 && blocks[i-1].Text == "Usage:" || !strings.Contains(text, "keyval ") {
				language = "text"
			}
			for ; i+1 < len(blocks) && blocks[i+1].Kind == cmdline.KindExample; i++ {
				text += "\n\n" + blocks[i+1].Text
			}
			p.printf("```%s\n%s\n```", language, text)
		case b.Kind == cmdline.KindFlags:
			p.flagTable(b.Items)
		case b.Kind == cmdline.KindScripts:
			var lines []string
			for _, it := range b.Items {
				lines = append(lines, fmt.Sprintf("%-6s %s", it.Tag, it.Text))
			}
			p.printf("```text\n%s\n```", strings.Join(lines, "\n"))
		case b.Kind == cmdline.KindList:
			p.itemTable(b.Items, target)
		default:
			const topic = "`keyval help client`"
			p.printf("%s", strings.ReplaceAll(p.text(cmdline.OneLine(b.Text)), topic, "["+topic+"]("+p.up+"flags.md#connection-flags)"))
		}
	}
}

func (p *page) flagTable(items []cmdline.Item) {
	var rows [][]string
	for _, it := range items {
		if !strings.HasPrefix(it.Tag, "-h,") {
			name := code(it.Tag)
			if it.Env != "" {
				name += "<br>" + code(it.Env)
			}
			rows = append(rows, []string{name, p.text(it.Default), p.text(cmdline.OneLine(it.Text))})
		}
	}
	p.table([]string{"flag", "default", "description"}, rows)
}

func (p *page) itemTable(items []cmdline.Item, target func(tag string) string) {
	head := "name"
	var rows [][]string
	for _, it := range items {
		if strings.HasPrefix(it.Tag, "keyval ") {
			head = "command"
		}
		name := code(it.Tag)
		if target != nil && target(it.Tag) != "" {
			name = fmt.Sprintf("[%s](%s)", name, target(it.Tag))
		}
		rows = append(rows, []string{name, p.text(cmdline.OneLine(it.Description()))})
	}
	p.table([]string{head, "description"}, rows)
}
