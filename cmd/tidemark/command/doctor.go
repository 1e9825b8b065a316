package command

import (
	"context"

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
		return serverToExamine(loaded.Server), nil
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
