package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/clientauth"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

// NewConvert returns the command `tidemark config convert`.
func NewConvert() *cobra.Command {
	c := &cobra.Command{
		Use:   "convert [FILE]",
		Short: "Print the settings of a Kafka broker as a Tidemark configuration file",
		Long: `Print the settings in Kafka's server.properties (- is standard input), or those of a running broker, as YAML for
'tidemark serve --config'. Units are converted. Each key without a counterpart gets a comment, without its value.`,
		Example: `  tidemark config convert server.properties > tidemark.yaml
  tidemark config convert --from kafka1:9092 --command-config client.properties`,
		Args: func(c *cobra.Command, args []string) error {
			fromBroker := c.Flags().Changed("from") || c.Flags().Changed("server")
			if len(args) > 1 || fromBroker == (len(args) == 1) {
				return cli.Usagef(c, "give either one server.properties or --from HOST:PORT")
			}
			return nil
		},
	}
	broker := kclient.AddFlags(c)
	c.PersistentFlags().Lookup("server").Hidden = true
	from := c.Flags().String("from", "", "read the settings of a broker of this cluster, those changed at run time included")
	cli.NameValue(c.Flags(), "from", "HOST:PORT")
	c.RunE = func(c *cobra.Command, args []string) error {
		var settings map[string]string
		var err error
		if *from != "" {
			broker.Servers = nil
			err = c.Flags().Set("server", *from)
			if err != nil {
				return err
			}
		}
		if len(args) == 1 {
			settings, err = readFile(args[0], c.InOrStdin())
		} else {
			settings, err = describeBroker(c.Context(), broker)
		}
		if err != nil {
			return err
		}
		_, err = io.WriteString(c.OutOrStdout(), convert(settings))
		return err
	}
	return c
}

func readFile(path string, in io.Reader) (map[string]string, error) {
	settings, err := clientauth.ReadProperties(path, in)
	if err != nil {
		return nil, err
	}
	if len(settings) == 0 {
		return nil, fmt.Errorf("%s has no settings", path)
	}
	return settings, nil
}

// describeBroker returns the settings of the broker with the lowest id that are not Kafka's defaults. Secrets are empty.
func describeBroker(ctx context.Context, flags *kclient.Flags) (map[string]string, error) {
	admin, err := flags.Admin(ctx)
	if err != nil {
		return nil, err
	}
	defer admin.Close()
	ctx, cancel := context.WithTimeout(ctx, kclient.RequestTimeout)
	defer cancel()
	brokers, err := admin.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	if len(brokers) == 0 {
		return nil, errors.New("the cluster lists no brokers")
	}
	described, err := admin.DescribeBrokerConfigs(ctx, brokers.NodeIDs()[0])
	if err != nil {
		return nil, err
	}
	settings := map[string]string{}
	for _, resource := range described {
		if resource.Err != nil {
			return nil, fmt.Errorf("describing broker %s: %w", resource.Name, resource.Err)
		}
		for _, c := range resource.Configs {
			if c.Source != kmsg.ConfigSourceDefaultConfig {
				settings[c.Key] = c.MaybeValue()
			}
		}
	}
	return settings, nil
}
