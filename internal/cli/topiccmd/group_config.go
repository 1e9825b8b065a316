package topiccmd

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

type setting struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Source string `json:"source"`
}

func newGroupConfig(client *kclient.Flags) *cobra.Command {
	var set, unset []string
	c := &cobra.Command{
		Use:   "config GROUP",
		Short: "Show or change the settings of a group",
		Long:  "Show or change the settings of a group, which need not exist yet. Classic groups take theirs from their members.",
		Example: `  tidemark group config billing
  tidemark group config billing --config consumer.session.timeout.ms=10000`,
		Args:              cli.Exactly("GROUP"),
		ValidArgsFunction: kclient.OnlyFirst(client.CompleteGroups),
	}
	kclient.AddChangeFlags(c, &set, &unset)
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		changes, err := kclient.SettingChanges(c, set, unset)
		if err != nil {
			return err
		}
		kc, err := client.Connect(c.Context())
		if err != nil {
			return err
		}
		defer kc.Close()
		cluster, err := kadm.NewClient(kc).BrokerMetadata(c.Context())
		if err != nil {
			return err
		}
		node := kc.Broker(int(cluster.Controller)) // the node that makes a change shows it at once
		if err := alterSettings(c.Context(), node, args[0], changes); err != nil {
			return err
		}
		rows, err := settingsOf(c.Context(), node, args[0])
		if err != nil {
			return err
		}
		if asJSON {
			return render.WriteJSON(c.OutOrStdout(), rows)
		}
		t := render.NewTable(c.OutOrStdout(), "SETTING", "VALUE", "SOURCE")
		for _, r := range rows {
			t.Row(r.Name, r.Value, r.Source)
		}
		return t.Flush()
	}
	return c
}

func alterSettings(ctx context.Context, node kmsg.Requestor, group string, changes []kadm.AlterConfig) error {
	if len(changes) == 0 {
		return nil
	}
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, c := range changes {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: c.Name, Value: c.Value, Op: kmsg.IncrementalAlterConfigOp(c.Op),
		})
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).RequestWith(ctx, node)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		err = errors.Join(err, settingsError(group, r.ErrorCode, r.ErrorMessage))
	}
	return err
}

func settingsOf(ctx context.Context, node kmsg.Requestor, group string) ([]setting, error) {
	resp, err := (&kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
	}}}).RequestWith(ctx, node)
	if err != nil {
		return nil, err
	}
	rows := []setting{}
	for _, r := range resp.Resources {
		err = errors.Join(err, settingsError(group, r.ErrorCode, r.ErrorMessage))
		for _, c := range r.Configs {
			row := setting{Name: c.Name, Value: *cmp.Or(c.Value, new(string)), Source: "server"}
			if c.Source == kmsg.ConfigSourceGroupConfig {
				row.Source = "group"
			}
			rows = append(rows, row)
		}
	}
	return rows, err
}

func settingsError(group string, code int16, message *string) error {
	if code == 0 {
		return nil
	}
	return kclient.ExplainWith("group", group, kerr.ErrorForCode(code), *cmp.Or(message, new(string)))
}
