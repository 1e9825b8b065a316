package command

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli/doctorcmd"
	"github.com/tidemark-io/tidemark/internal/cli/serverconf"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/sqlpool"
)

func newDoctor() *cobra.Command {
	var flags *serverconf.Flags
	c := doctorcmd.New(func(c *cobra.Command) (doctorcmd.Server, error) {
		loaded, err := flags.Load(c)
		if err != nil {
			return doctorcmd.Server{}, err
		}
		isSet := func(key string) bool {
			return slices.ContainsFunc(loaded.Values, func(v config.Value) bool { return v.Key == key && v.Source != config.DefaultSource })
		}
		server := serverToExamine(loaded.Server)
		server.HasKafka = isSet("kafka-listen") || loaded.Server.ListenHost != ""
		server.HasHTTP = isSet("http-listen")
		return server, nil
	})
	flags = serverconf.AddFlags(c)
	return c
}

func serverToExamine(s config.Server) doctorcmd.Server {
	s = serverconf.MachineLimits(s).Fit(s)
	return doctorcmd.Server{
		Settings:    s,
		Descriptors: serverconf.DescriptorLimit(),
		StartSQLWorker: func(ctx context.Context) (string, error) {
			return sqlpool.Check(ctx, sqlpool.Options{Python: s.SQL.Python, Memory: s.SQL.Memory})
		},
	}
}
