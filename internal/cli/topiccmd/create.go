package topiccmd

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

func newTopicCreate(client *kclient.Flags) *cobra.Command {
	var partitions int32
	var configs []string
	var replicas int16
	var dryRun, ifNotExists bool
	c := &cobra.Command{
		Use:   "create TOPIC...",
		Short: "Create topics",
		Example: `  tidemark topic create orders --partitions 12
  tidemark topic create audit --config retention.ms=-1 --config tidemark.flush=every`,
		Args: cli.AtLeastOne("TOPIC"),

		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().Int32VarP(&partitions, "partitions", "p", -1, "how many partitions each topic gets; -1 is the server's default")
	cli.NameValue(c.Flags(), "partitions", "N")
	c.Flags().Int16VarP(&replicas, "replicas", "r", -1, "keep `N` replicas of each partition; -1 is the server's default")
	c.Flags().BoolVar(&ifNotExists, "if-not-exists", false, "leave a topic that exists as it is, without an error")
	c.Flags().StringArrayVarP(&configs, "config", "c", nil, "a setting of the topics; may be repeated")
	cli.NameValue(c.Flags(), "config", "NAME=VALUE")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check everything, create nothing")
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, names []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		settings, err := kclient.ParseSettings(c, configs)
		if err != nil {
			return err
		}
		admin, err := client.Admin(c.Context())
		if err != nil {
			return err
		}
		defer admin.Close()
		create := admin.CreateTopics
		if dryRun {
			create = admin.ValidateCreateTopics
		}
		created, err := create(c.Context(), partitions, replicas, settings, names...)
		if err != nil {
			return err
		}
		for _, name := range names {
			if t := created[name]; t.Err == nil && t.ReplicationFactor > 0 && t.ReplicationFactor < replicas {
				cli.Warnf(c, "%s gets %s, not %d", name, render.Plural(int(t.ReplicationFactor), "replica"), replicas)
			}
			if ifNotExists && errors.Is(created[name].Err, kerr.TopicAlreadyExists) {
				fmt.Fprintf(c.ErrOrStderr(), "%s exists already and is left as it is\n", name)
				delete(created, name)
			}
		}
		if len(settings) > 0 {
			warnInactive(c, admin, names)
		}
		return reportCreated(c, created, asJSON, dryRun)
	}
	return c
}

// createdTopic is a row of `topic create`.
type createdTopic struct {
	Name       string `json:"name"`
	ID         string `json:"id"`
	Partitions int32  `json:"partitions"`

	size sizeBound
}

// sizeBound is the effect of a topic's size settings. A partition holds retention.bytes and, at times, a segment more:
// only whole segments are deleted, and none whose loss would leave less than that.
type sizeBound struct{ retention, segment int64 } // bytes; zero if there is none

// sizeBoundOf derives the bound from the settings of a topic as the server reports them.
func sizeBoundOf(settings map[string]kadm.Config) sizeBound {
	number := func(name string) int64 {
		s := settings[name]
		n, err := strconv.ParseInt(s.MaybeValue(), 10, 64)
		if err != nil {
			return 0 // the server does not say
		}
		return n
	}
	policy := settings["cleanup.policy"]
	b := sizeBound{number("retention.bytes"), number("segment.bytes")}
	if b.retention <= 0 || b.segment <= 0 || !strings.Contains(policy.MaybeValue(), "delete") {
		return sizeBound{}
	}
	return b
}

// text formats the bound for a number of partitions, or returns nothing.
func (b sizeBound) text(partitions int32) string {
	if b == (sizeBound{}) {
		return ""
	}
	all := float64(partitions) * (float64(b.retention) + float64(b.segment))
	return fmt.Sprintf("  at most about %s: %s x (retention.bytes %s + segment.bytes %s)\n", render.Size(int64(min(all, math.MaxInt64/2))),
		render.Plural(partitions, "partition"), render.Size(b.retention), render.Size(b.segment))
}

func reportCreated(c *cobra.Command, created kadm.CreateTopicResponses, asJSON, dryRun bool) error {
	rows := []createdTopic{}
	var failures []error
	for _, name := range slices.Sorted(maps.Keys(created)) { // the library sorts by the id, which is random
		t := created[name]
		if t.Err != nil {
			failures = append(failures, kclient.ExplainWith("topic", t.Topic, t.Err, t.ErrMessage))
			continue
		}
		rows = append(rows, createdTopic{Name: t.Topic, ID: topicID(t.ID), Partitions: t.NumPartitions, size: sizeBoundOf(t.Configs)})
	}
	if asJSON {
		if err := render.WriteJSON(c.OutOrStdout(), rows); err != nil {
			return err
		}
		return errors.Join(failures...)
	}
	verb := "created"
	if dryRun {
		verb = "would create"
	}
	for _, r := range rows {
		fmt.Fprintf(c.OutOrStdout(), "%s %s with %s, id %s\n%s", verb, r.Name, render.Plural(r.Partitions, "partition"), r.ID, r.size.text(r.Partitions))
	}
	return errors.Join(failures...)
}
