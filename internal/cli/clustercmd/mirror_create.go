package clustercmd

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
)

// sourceFlags are those that create, alter and resume share.
type sourceFlags struct {
	req     mirrorapi.Request
	config  string
	topics  []string
	exclude []string
}

func addSourceFlags(c *cobra.Command, action mirrorapi.Action) *sourceFlags {
	s := &sourceFlags{req: mirrorapi.Request{Action: action}}
	f := c.Flags()
	f.StringSliceVar(&s.req.Spec.Servers, "from", nil, "brokers of the source, separated by commas, as the servers reach them")
	cli.NameValue(f, "from", "HOST:PORT")
	cli.SplitAs(f, "from", cmdline.Words)
	f.StringVar(&s.config, "source-config", "", "read the source's TLS and SASL settings from a Kafka client.properties file")
	cli.NameValue(f, "source-config", "FILE")
	cli.SizeVar(f, &s.req.Spec.BytesPerSecond, "rate", 0, "copy at most this many bytes a second; 0 is no limit")
	return s
}

// addSelectionFlags adds those that say what is copied.
func (s *sourceFlags) addSelectionFlags(c *cobra.Command, defaultGroups string) {
	spec := &s.req.Spec
	f := c.Flags()
	f.StringArrayVar(&s.topics, "topics", nil, "the topics to copy; may be repeated")
	f.StringArrayVar(&s.exclude, "exclude", nil, "topics to leave out; may be repeated")
	cli.SplitAs(f, "topics", cmdline.Words)
	cli.SplitAs(f, "exclude", cmdline.Words)
	f.StringVar(&spec.Groups, "groups", defaultGroups, "the groups whose offsets to copy; '' is none")
	for _, name := range []string{"topics", "exclude", "groups"} {
		cli.NameValue(f, name, "REGEXP")
	}
	f.BoolVar(&spec.ACLs, "acls", false, "also copy the ACLs on topics, groups and transactional ids")
	f.BoolVar(&spec.Users, "users", false, "also copy the users of a Tidemark source, with the hashes of their passwords")
	f.BoolVar(&spec.Quotas, "quotas", false, "also copy the quotas of users and client ids")
	f.StringVar(&spec.Registry, "schemas-from", "", "also copy this registry's schemas with their ids; its login is basic.auth.user.info in --source-config")
	cli.NameValue(f, "schemas-from", "URL")
}

// request reads the file. Its bootstrap.servers stand in for --from when a mirror is created.
func (s *sourceFlags) request(c *cobra.Command, name string) (*mirrorapi.Request, error) {
	s.req.Name = name
	s.req.Spec.Topics = strings.Join(s.topics, "|")
	s.req.Spec.Exclude = strings.Join(s.exclude, "|")
	if items, _ := cmdline.Words.Split(s.req.Spec.Groups); len(items) > 1 { // a group's name may hold any character
		cli.Warnf(c, "--groups is one regular expression; for several groups, write %s", cmdline.Quote(strings.Join(items, "|")))
	}
	if s.config == "" {
		return &s.req, nil
	}
	secrets, servers, unused, err := clientauth.ReadSource(s.config)
	if err != nil {
		return nil, err
	}
	if len(unused) > 0 {
		c.PrintErrf("%s: not used by a mirror: %s\n", s.config, strings.Join(unused, ", "))
	}
	s.req.Secrets = secrets
	if s.req.Spec.Servers == nil && s.req.Action == mirrorapi.Create {
		s.req.Spec.Servers = servers
	}
	return &s.req, nil
}

func newMirrorCreate(flags *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Start copying topics of another cluster",
		Long: `Copy the matching topics, also those created later, with their settings and the offsets that groups have committed. A topic
whose name is taken here is left out. Regular expressions must match a whole name.`,
		Example: `  tidemark mirror create prod --from kafka1:9092 --topics 'orders.*'
  tidemark mirror create prod --source-config client.properties --topics '.*' --exclude '_.*' --acls --rate 50MiB
  tidemark mirror create standby --source-config client.properties --topics '.*' --acls --users --quotas`,
		Args: cli.Exactly("NAME"),
	}
	source := addSourceFlags(c, mirrorapi.Create)
	source.addSelectionFlags(c, ".*")
	c.RunE = func(c *cobra.Command, args []string) error {
		req, err := source.request(c, args[0])
		switch {
		case err != nil:
			return err
		case len(req.Spec.Servers) == 0:
			return cli.Usagef(c, "name the source with --from")
		case len(source.topics) == 0:
			return cli.Usagef(c, "name the topics with --topics; '.*' is all")
		}
		return change(c, flags, req, "created")
	}
	return c
}

// fieldOfFlag maps the flags of alter to the fields that they set.
var fieldOfFlag = map[string]string{
	"from": mirrorapi.FieldServers, "rate": mirrorapi.FieldRate, "topics": mirrorapi.FieldTopics, "exclude": mirrorapi.FieldExclude,
	"groups": mirrorapi.FieldGroups, "acls": mirrorapi.FieldACLs, "schemas-from": mirrorapi.FieldRegistry,
	"users": mirrorapi.FieldUsers, "quotas": mirrorapi.FieldQuotas,
}

func newMirrorAlter(flags *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "alter NAME",
		Short: "Change what a mirror copies, or how it reaches its source",
		Long: `Replace the settings that the flags name. A topic that is mirrored already stays so until it is deleted here, and copied
ACLs, users, quotas and schemas stay.`,
		Example: "  tidemark mirror alter prod --exclude 'audit.*'\n  tidemark mirror alter prod --acls=false --schemas-from ''",
		Args:    cli.Exactly("NAME"),
	}
	source := addSourceFlags(c, mirrorapi.Alter)
	source.addSelectionFlags(c, "")
	c.RunE = func(c *cobra.Command, args []string) error {
		req, err := source.request(c, args[0])
		if err != nil {
			return err
		}
		for _, flag := range slices.Sorted(maps.Keys(fieldOfFlag)) {
			if c.Flags().Changed(flag) {
				req.Fields = append(req.Fields, fieldOfFlag[flag])
			}
		}
		if req.Fields == nil && req.Secrets == nil {
			return cli.Usagef(c, "name what to change, such as --topics")
		}
		return change(c, flags, req, "altered")
	}
	return c
}

func newMirrorResume(flags *kclient.Flags) *cobra.Command {
	c := &cobra.Command{
		Use:   "resume NAME",
		Short: "Go on copying, also with new credentials, addresses or another rate",
		Long: `Go on copying, and compare paused partitions with the source again. The flags replace what the mirror has; it need not be
paused for that.`,
		Example: "  tidemark mirror resume prod\n  tidemark mirror resume prod --source-config client.properties --rate 0",
		Args:    cli.Exactly("NAME"),
	}
	source := addSourceFlags(c, mirrorapi.Resume)
	c.RunE = func(c *cobra.Command, args []string) error {
		req, err := source.request(c, args[0])
		if err != nil {
			return err
		}
		if c.Flags().Changed("rate") && req.Spec.BytesPerSecond == 0 {
			req.Spec.BytesPerSecond = -1
		}
		return change(c, flags, req, "resumed")
	}
	return c
}
