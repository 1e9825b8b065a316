package command

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// serveName is the command whose section shows every key of the configuration; other commands show the common ones.
const serveName = "serve"

// flagRow is a flag and its row in a table of the reference.
type flagRow struct{ name, text string }

// flagSet is flags that the same commands take with the same meaning. The reference describes them once.
type flagSet struct {
	title    string
	rows     []flagRow
	commands []*cobra.Command
}

// sharedFlagTitles names the sets that the reference describes once, each by one of its flags.
var sharedFlagTitles = []struct{ title, flag string }{
	{"Kafka address", "server"},
	{"Flight address", "flight"},
	{"Login", "sasl-mechanism"},
	{"Registry address", "registry"},
	{"Output format", "output"},
	{"Settings file", "config"},
	{"Data directory", "data-dir"},
	{"Previews", "execute"},
	{"Reading a file", "date-order"},
	{"Printing rows", "escape-formulas"},
	{"Table keys", "partition-by"},
	{"Table layout", "version-column"},
	{"Table options", "retention-bytes"},
	{"Rebuilds", "keep-old"},
	{"Ingestion settings", "on-error"},
	{"Capture settings", "copy-rate"},
	{"ACL resources", "host"},
	{"Mirror source", "source-config"},
	{"Mirror selection", "schemas-from"},
	{"Certificates", "certs"},
	{"Benchmark load", "payload"},
	{"Metadata in etcd", "meta-cacert"},
	{"Server settings", "console-hosts"},
}

func findSharedFlags(root *cobra.Command) []flagSet {
	var rows []flagRow
	takenBy := map[flagRow][]*cobra.Command{}
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		if c.Hidden {
			return
		}
		for _, row := range flagRows(c) {
			if takenBy[row] == nil {
				rows = append(rows, row)
			}
			takenBy[row] = append(takenBy[row], c)
		}
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(root)

	var sets []flagSet
	for _, named := range sharedFlagTitles {
		set := flagSet{title: named.title}
		for _, row := range rows { // a few commands give the same name another meaning
			if row.name == named.flag && len(takenBy[row]) > len(set.commands) {
				set.commands = takenBy[row]
			}
		}
		for _, row := range rows {
			if slices.Equal(takenBy[row], set.commands) {
				set.rows = append(set.rows, row)
			}
		}
		sets = append(sets, set)
	}
	return sets
}

func writeSharedFlags(b *strings.Builder, shared []flagSet) {
	b.WriteString("\n## Shared flags\n\nEach command below names the sets that it takes.\n")
	for _, set := range shared {
		fmt.Fprintf(b, "\n### %s\n", set.title)
		writeFlagTable(b, set.rows)
	}
}

// writeFlags writes a command's own flags as a table, and links to the shared ones.
func writeFlags(b *strings.Builder, c *cobra.Command, shared []flagSet) {
	rows := flagRows(c)
	var links []string
	for _, set := range shared {
		if slices.Contains(set.commands, c) {
			rows = slices.DeleteFunc(rows, func(row flagRow) bool { return slices.Contains(set.rows, row) })
			links = append(links, fmt.Sprintf("[%s](#%s)", set.title, strings.ToLower(strings.ReplaceAll(set.title, " ", "-"))))
		}
	}
	writeFlagTable(b, rows)
	if len(links) > 0 {
		fmt.Fprintf(b, "\nShared flags: %s.\n", strings.Join(links, ", "))
	}
}

func writeFlagTable(b *strings.Builder, rows []flagRow) {
	if len(rows) > 0 {
		b.WriteString("\n| flag | default | what it does |\n|---|---|---|\n")
	}
	for _, row := range rows {
		b.WriteString(row.text)
	}
}

// flagRows returns a command's flags, those of its parents included.
func flagRows(c *cobra.Command) (rows []flagRow) {
	if groupsOthers(c) {
		return nil
	}
	add := func(f *pflag.Flag) {
		if f.Name == "help" || (f.Hidden && c.Name() != serveName) {
			return
		}
		kind, doc := pflag.UnquoteUsage(f)
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if kind != "" {
			name += " " + kind
		}
		cells := []string{"`" + name + "`", defaultCell(f), doc}
		for i, cell := range cells {
			cells[i] = strings.ReplaceAll(cell, "|", `\|`) // a bar ends a cell even inside backquotes
		}
		text := fmt.Sprintf("| %s |\n", strings.Join(cells, " | "))
		rows = append(rows, flagRow{f.Name, text})
	}
	c.LocalFlags().VisitAll(add)
	c.InheritedFlags().VisitAll(add)
	return rows
}

// defaultCell is empty for a switch that is off, and for a zero that stands for the default in the flag's description.
func defaultCell(f *pflag.Flag) string {
	describesDefault := f.DefValue == "0" && strings.Contains(f.Usage, "(default ")
	if f.DefValue == "" || f.DefValue == "[]" || f.DefValue == "false" || describesDefault {
		return ""
	}
	return "`" + f.DefValue + "`"
}
