package command

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/base/nearest"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/node/config"
)

// foreignFlags maps flags of Apache Kafka's tools, kcat and rpk to ours. The first that a command has is suggested.
var foreignFlags = map[string][]string{
	"b": {"server"}, "brokers": {"server"}, "bootstrap-server": {"server"}, "bootstrap-servers": {"server"}, "broker-list": {"server"},
	"c": {"max"}, "num": {"max"}, "max-messages": {"max"}, "G": {"group"}, "J": {"input json", "output json"},
	"from-beginning": {"from start"}, "offset": {"from", "before"}, "isolation-level": {"read-committed"},
	"add-config": {"config"}, "topic-config": {"config"}, "set": {"config"}, "delete-config": {"unset"}, "replication-factor": {"replicas"},
	"to-earliest": {"to start"}, "to-latest": {"to end"}, "to-offset": {"to"}, "to-datetime": {"to"}, "shift-by": {"by"},
}

// foreignArguments maps their flags to our arguments.
var foreignArguments = map[string]string{"t": "TOPIC", "topic": "TOPIC", "g": "GROUP", "group": "GROUP"}

// flagError explains a flag error, and suggests a name for an unknown flag.
func flagError(c *cobra.Command, args []string, err error) error {
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok && cli.IsOutOfRange(invalid) {
		return cli.Usagef(c, "--%s cannot be %s: it is out of range", invalid.GetFlag().Name, invalid.GetValue())
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return cli.Usagef(c, "%v", err)
	}
	name := unknown.GetSpecifiedName()
	for _, ours := range append(foreignFlags[name], config.FromKafkaValue(name, valueOf(name, args))) {
		if flag, _, _ := strings.Cut(ours, " "); c.Flags().Lookup(flag) != nil {
			return cli.Usagef(c, "%v; it is --%s here", err, ours)
		}
	}
	if argument := foreignArguments[name]; argument != "" && strings.Contains(c.Use, argument) {
		return cli.Usagef(c, "%v; %s is an argument here: %s", err, argument, c.UseLine())
	}
	var names []string
	c.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	if near := nearest.Name(unknown.GetSpecifiedName(), names); near != "" {
		return cli.Usagef(c, "%v; did you mean --%s?", err, near)
	}
	return cli.Usagef(c, "%v", err)
}

// valueOf returns the value that a command line gives an unknown flag, or "".
func valueOf(flag string, args []string) string {
	for i, arg := range args {
		name, value, attached := strings.Cut(arg, "=")
		switch {
		case name != "--"+flag:
		case attached:
			return value
		case i+1 < len(args) && !strings.HasPrefix(args[i+1], "--"):
			return args[i+1]
		}
	}
	return ""
}
