package clustercmd

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// selection is what the arguments of a command name. As a filter, an empty part matches everything.
type selection struct {
	principal  string
	operations []auth.Operation
	patterns   []pattern
	hosts      []string
}

type pattern struct {
	resource auth.ResourceType
	name     string
	kind     auth.PatternType
}

// check refuses a pattern that no topic or table can match, because a deny with it would protect nothing.
func (p pattern) check() error {
	if p.resource != auth.TopicResource || p.name == auth.Wildcard {
		return nil
	}
	switch illegal := notInNames.FindString(p.name); illegal {
	case "":
		return nil
	case auth.Wildcard:
		return fmt.Errorf("%q matches nothing: * may only end a name", p.name)
	default:
		return fmt.Errorf("%q matches nothing: no topic or table has %q in its name", p.name, illegal)
	}
}

var notInNames = regexp.MustCompile(`[^a-zA-Z0-9._-]`)

type selectionFlags struct {
	topics, tables, groups, transactionalIDs, hosts []string
	cluster                                         bool
}

func addSelectionFlags(c *cobra.Command) *selectionFlags {
	f, flags := &selectionFlags{}, c.Flags()
	flags.StringSliceVar(&f.topics, "topic", nil, "a topic, a prefix such as 'orders-*', or '*'; may be repeated")
	flags.StringSliceVar(&f.tables, "table", nil, "a table, or a prefix such as 'sales.*'; may be repeated")
	flags.StringArrayVar(&f.groups, "group", nil, "a group, a prefix or '*'; may be repeated")
	flags.StringArrayVar(&f.transactionalIDs, "transactional-id", nil, "a transactional id, a prefix or '*'; may be repeated")
	flags.StringSliceVar(&f.hosts, "host", nil, "only clients at this IP address or in this CIDR range; may be repeated")
	flags.BoolVar(&f.cluster, "cluster", false, "the cluster")
	for _, name := range []string{"topic", "table", "group", "transactional-id"} {
		cli.NameValue(flags, name, "NAME")
	}
	cli.NameValue(flags, "host", "ADDRESS")
	return f
}

// parse reads the flags and the optional arguments USER and OPERATIONS.
func (f *selectionFlags) parse(args []string) (s selection, err error) {
	if len(args) > 2 || slices.Contains(args, "") {
		return s, errors.New("expected at most USER and OPERATIONS, neither empty; separate operations by commas")
	}
	if len(args) > 0 {
		s.principal = auth.User(strings.TrimPrefix(args[0], "User:"))
	}
	if len(args) > 1 {
		names, err := cmdline.Names.Split(args[1])
		if err != nil {
			return s, fmt.Errorf("OPERATIONS: %w", err)
		}
		for _, name := range names {
			op, err := parseOperation(name)
			if err != nil {
				return s, err
			}
			s.operations = append(s.operations, op)
		}
	}
	for _, table := range f.tables {
		name, err := tableResource(table)
		if err != nil {
			return s, err
		}
		s.add(auth.TopicResource, name)
	}
	s.add(auth.TopicResource, f.topics...)
	s.add(auth.GroupResource, f.groups...)
	s.add(auth.TransactionalIDResource, f.transactionalIDs...)
	if f.cluster {
		s.add(auth.ClusterResource, auth.ClusterName)
	}
	s.hosts = f.hosts
	return s, nil
}

// tableResource returns the topic resource that the server checks for a table, or for a prefix of tables.
func tableResource(table string) (string, error) {
	database, name := protocol.SplitName(table)
	switch {
	case table == auth.Wildcard:
		return "", errors.New("--table '*' is ambiguous: give --table 'DATABASE.*', or --topic '*' for all topics and tables")
	case database != protocol.KafkaDatabase:
		return protocol.FullName(table), nil
	case name == "" || name == auth.Wildcard:
		return "", fmt.Errorf("--table %q stands for all topics, which no ACL can tell from tables: give --topic '*' for both", table)
	}
	return name, nil // a topic keeps its own name when it is read as a table
}

func (s *selection) add(resource auth.ResourceType, names ...string) {
	for _, name := range names {
		p := pattern{resource, name, auth.Literal}
		if prefix, found := strings.CutSuffix(name, "*"); found && prefix != "" {
			p.name, p.kind = prefix, auth.Prefixed
		}
		s.patterns = append(s.patterns, p)
	}
}

func parseOperation(name string) (auth.Operation, error) {
	bare := strings.NewReplacer("-", "", "_", "", " ", "").Replace(name)
	for op := auth.All; op <= auth.TwoPhaseCommit; op++ {
		if strings.EqualFold(bare, op.String()) {
			return op, nil
		}
	}
	return 0, fmt.Errorf("unknown operation %q: expected %s", name, operationNames)
}

const operationNames = "read, write, create, delete, alter, describe, describe-configs, alter-configs, idempotent-write, cluster-action or all"

func (s selection) matches(a auth.ACL) bool {
	return (s.principal == "" || s.principal == a.Principal) && admits(s.operations, a.Operation) && admits(s.hosts, a.Host) &&
		admits(s.patterns, pattern{a.Type, a.Name, a.Pattern})
}

func admits[T comparable](wanted []T, value T) bool {
	return len(wanted) == 0 || slices.Contains(wanted, value)
}

// expand returns an ACL for each operation on each resource that it applies to. An operation or a resource that yields none is an
// error.
func (s selection) expand(permission auth.Permission) (acls []auth.ACL, err error) {
	if len(s.patterns) == 0 {
		return nil, errors.New("name a resource with --topic, --table, --group, --transactional-id or --cluster")
	}
	if len(s.hosts) == 0 {
		s.hosts = []string{auth.Wildcard}
	}
	for _, p := range s.patterns {
		if err := p.check(); err != nil {
			return nil, err
		}
		applicable := slices.DeleteFunc(slices.Clone(s.operations), func(op auth.Operation) bool {
			return op != auth.All && !slices.Contains(p.resource.Operations(), op)
		})
		if len(applicable) == 0 {
			return nil, fmt.Errorf("none of the operations applies to a %s; these do: %v", p.resource, p.resource.Operations())
		}
		for _, op := range applicable {
			for _, host := range s.hosts {
				a := auth.ACL{Type: p.resource, Name: p.name, Pattern: p.kind, Principal: s.principal, Host: host, Operation: op, Permission: permission}
				if err := a.Validate(); err != nil {
					return nil, err
				}
				acls = append(acls, a)
			}
		}
	}
	for _, op := range s.operations {
		if !slices.ContainsFunc(acls, func(a auth.ACL) bool { return a.Operation == op }) {
			return nil, fmt.Errorf("%s applies to none of the resources", op)
		}
	}
	return acls, nil
}
