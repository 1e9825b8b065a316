package kclient

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/base/units"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// NodeSettings changes the settings of a node, or of all nodes.
func (a *Alteration) NodeSettings(ctx context.Context, changes []kadm.AlterConfig, name string, nodes []int32) error {
	alter := a.Admin.AlterBrokerConfigs
	if a.DryRun {
		alter = a.Admin.ValidateAlterBrokerConfigs
	}
	answers, err := alter(ctx, changes, nodes...)
	if err != nil {
		return err
	}
	for _, r := range answers {
		if r.Err != nil {
			return ExplainWith("cluster", name, r.Err, r.ErrMessage)
		}
	}
	a.noteSettings(name, changes)
	return nil
}

// AddChangeFlags adds the flags that set and unset settings, for [SettingChanges] to read.
func AddChangeFlags(c *cobra.Command, set, unset *[]string) {
	c.Flags().StringArrayVarP(set, "config", "c", nil, "change a setting; may be repeated")
	cli.NameValue(c.Flags(), "config", "NAME=VALUE")
	c.Flags().StringArrayVar(unset, "unset", nil, "remove the setting `NAME`, so that its default applies; may be repeated")
	cli.SplitAs(c.Flags(), "unset", cmdline.Words)
}

// SettingChanges parses the flags that set and unset settings.
func SettingChanges(c *cobra.Command, set, unset []string) ([]kadm.AlterConfig, error) {
	settings, err := ParseSettings(c, set)
	if err != nil {
		return nil, err
	}
	var changes []kadm.AlterConfig
	for name, value := range settings {
		changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
	}
	for _, name := range unset {
		if strings.Contains(name, "=") {
			return nil, cli.Usagef(c, "--unset wants only a name, got %q", name)
		}
		if _, both := settings[name]; both {
			return nil, cli.Usagef(c, "%s is both in --config and in --unset", name)
		}
		changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
	}
	slices.SortFunc(changes, func(a, b kadm.AlterConfig) int { return strings.Compare(a.Name, b.Name) })
	return changes, nil
}

// Alteration collects what was changed.
type Alteration struct {
	Admin  *kadm.Client
	DryRun bool
	Done   []cli.Action
}

// note records what was done to a topic or a node: what, and how its name is joined to it in a sentence.
func (a *Alteration) note(name, what, sentence string) {
	if a.DryRun {
		what, sentence = "would have "+what, "would have "+sentence
	}
	a.Done = append(a.Done, cli.Action{Name: name, Done: what, Text: sentence})
}

// Settings changes the settings of topics and returns an error for each that refuses.
func (a *Alteration) Settings(ctx context.Context, changes []kadm.AlterConfig, names []string) []error {
	if len(changes) == 0 {
		return nil
	}
	alter := a.Admin.AlterTopicConfigs
	if a.DryRun {
		alter = a.Admin.ValidateAlterTopicConfigs
	}
	answers, err := alter(ctx, changes, names...)
	if err != nil {
		return []error{err}
	}
	var failures []error
	slices.SortFunc(answers, func(x, y kadm.AlterConfigsResponse) int { return strings.Compare(x.Name, y.Name) })
	for _, r := range answers {
		if r.Err != nil {
			failures = append(failures, ExplainWith("topic", r.Name, r.Err, r.ErrMessage))
			continue
		}
		a.noteSettings(r.Name, changes)
	}
	return failures
}

// noteSettings records which settings of a thing were changed.
func (a *Alteration) noteSettings(name string, changes []kadm.AlterConfig) {
	for _, change := range changes {
		if change.Op == kadm.DeleteConfig {
			a.note(name, "taken away "+change.Name, fmt.Sprintf("unset %s on %s", change.Name, name))
			continue
		}
		set := fmt.Sprintf("set %s=%s", change.Name, *change.Value)
		a.note(name, set, set+" on "+name)
	}
}

// Partitions raises the number of partitions of topics and returns an error for each that refuses.
func (a *Alteration) Partitions(ctx context.Context, partitions int, names []string) []error {
	update := a.Admin.UpdatePartitions
	if a.DryRun {
		update = a.Admin.ValidateUpdatePartitions
	}
	answers, err := update(ctx, partitions, names...)
	if err != nil {
		return []error{err}
	}
	var failures []error
	for _, r := range answers.Sorted() {
		if r.Err != nil {
			failures = append(failures, ExplainWith("topic", r.Topic, r.Err, r.ErrMessage))
			continue
		}
		given := render.Plural(partitions, "partition")
		a.note(r.Topic, "given "+given, "raised "+r.Topic+" to "+given)
	}
	return failures
}

// AddShowSettingsFlag adds the flag that shows settings: --config for those of the topic or node itself, --config=all for
// all of them. The caller checks the word with [CheckShowSettings].
func AddShowSettingsFlag(c *cobra.Command, settings *string) {
	c.Flags().StringVarP(settings, "config", "c", "", "show settings too")
	cli.NameValue(c.Flags(), "config", "own|all")
	c.Flags().Lookup("config").NoOptDefVal = "own"
}

// CheckShowSettings checks the value of the flag of [AddShowSettingsFlag].
func CheckShowSettings(c *cobra.Command, settings string) error {
	if settings != "" && settings != "own" && settings != "all" {
		return cli.Usagef(c, "--config is own or all, not %q", settings)
	}
	return nil
}

// ParseSettings parses NAME=VALUE words.
func ParseSettings(c *cobra.Command, words []string) (map[string]*string, error) {
	settings := make(map[string]*string, len(words))
	for _, word := range words {
		name, value, ok := strings.Cut(word, "=")
		if !ok || name == "" {
			return nil, cli.Usagef(c, "--config wants NAME=VALUE, got %q", word)
		}
		if doubt := units.QuestionSetting(name, value); doubt != "" {
			cli.Warnf(c, "%s", doubt)
		}
		if plain, err := units.ExpandSetting(name, value); err == nil { // otherwise the server says what it expects
			value = plain
		}
		settings[name] = &value
	}
	return settings, nil
}
