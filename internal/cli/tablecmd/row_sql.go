package tablecmd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/fclient"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowtext"
	"github.com/tidemark-io/tidemark/internal/format/arrow/filter"
	"github.com/tidemark-io/tidemark/tableclient"
)

// NewSQL returns the command `tidemark sql`.
func NewSQL() *cobra.Command {
	c := &cobra.Command{
		Use:   "sql QUERY",
		Short: "Query tables and topics with SQL",
		Long: `Run a query in DuckDB's dialect on the server. For more than selecting, filtering and counting, first run 'tidemark sql install' there.
INSERT, UPDATE, DELETE, MERGE and CREATE TABLE AS print the number of their rows. Of several statements, the last gives the result. - reads them from standard input.`,
		Example: `  tidemark sql "select carrier, avg(dep_delay) from flights group by 1 order by 2" --format csv
  tidemark sql - < report.sql`,
		Args: cli.Exactly("QUERY"),
	}
	c.AddCommand(newSQLInstall())
	server := fclient.AddFlags(c)
	output := addOutputFlags(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := output.check(c); err != nil {
			return err
		}
		query, err := queryText(c, args[0])
		if err != nil {
			return err
		}
		return server.With(c, func(ctx context.Context, client *tableclient.Client) error {
			return printQuery(ctx, c, client, query, output)
		})
	}
	return c
}

func queryText(c *cobra.Command, query string) (string, error) {
	if query == "-" {
		text, err := textfile.Read(c.InOrStdin(), "the query", filter.MaxBytes)
		if err != nil {
			return "", err
		}
		query = text
	}
	if strings.TrimSpace(query) == "" {
		return "", cli.Usagef(c, "the query is empty")
	}
	if !utf8.ValidString(query) {
		return "", errors.New("the query is not UTF-8")
	}
	return query, nil
}

func printQuery(ctx context.Context, c *cobra.Command, client *tableclient.Client, query string, output *outputFlags) error {
	rows, err := client.Query(ctx, query)
	if err != nil && ctx.Err() != nil {
		return errors.New("interrupted before the answer; if the statement writes, check whether it has taken effect before you repeat it")
	}
	if err != nil {
		return err
	}
	defer rows.Release()
	w, err := output.writer(c, rows.Schema())
	if err != nil {
		return err
	}
	showsIntervals := slices.Contains([]string{"table", "csv", "tsv"}, output.format) // the others are for programs
	for rows.Next() {
		batch := rows.RecordBatch()
		if showsIntervals {
			batch = arrowtext.WithIntervalText(batch)
		}
		if err := w.Write(batch); err != nil {
			return err
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	return w.Close()
}
