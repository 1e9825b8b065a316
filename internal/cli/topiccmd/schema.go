package topiccmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/cli/schemaclient"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/registryclient"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

// NewSchema returns the command `tidemark schema`.
func NewSchema() *cobra.Command {
	c := &cobra.Command{
		Use:   "schema",
		Short: "List, register, check and delete the schemas of the registry",
		Long: `Manage Avro, Protobuf and JSON schemas. A subject is a series of versions; serialisers keep the schema of a topic's values in
the subject TOPIC-value, and that of its keys in TOPIC-key.`,
		Example: "  tidemark schema register orders-value order.avsc\n  tidemark schema list",
		Args:    cli.NoArguments,
		RunE:    func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	server := &connection{kafka: kclient.AddFlags(c)}
	server.registry.Add(c)
	c.AddCommand(newSchemaList(server), newSchemaGet(server), newSchemaRegister(server), newSchemaCheck(server), newSchemaDelete(server))
	return c
}

type connection struct {
	kafka    *kclient.Flags
	registry schemaclient.Flags
}

// call is one run of a subcommand.
type call struct {
	*cobra.Command
	client *registryclient.Client
	asJSON bool
}

// runs makes c call run with a client.
func (server *connection) runs(c *cobra.Command, run func(c call, args []string) error) *cobra.Command {
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if len(args) > 0 && args[0] == "" {
			return cli.Usagef(c, "the subject is empty")
		}
		client, err := server.registry.Client(c, server.kafka)
		if err != nil {
			return err
		}
		err = run(call{c, client, asJSON}, args)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return fmt.Errorf("%w; start 'tidemark serve', or name the server with --registry", err)
		}
		if refusal, ok := errors.AsType[*wire.Error](err); ok {
			return errors.New(render.Lines(refusal.Message)) // it quotes schemas
		}
		return err
	}
	return c
}

func newSchemaList(server *connection) *cobra.Command {
	return server.runs(&cobra.Command{
		Use:     "list [SUBJECT]",
		Short:   "List subjects with their latest version, or the versions of one",
		Example: "  tidemark schema list\n  tidemark schema list orders-value",
		Args:    atMostOneSubject,
	}, func(c call, args []string) error {
		versions, err := c.list(args)
		if err != nil {
			return err
		}
		if c.asJSON {
			return render.WriteJSON(c.OutOrStdout(), versions)
		}
		table := render.NewTable(c.OutOrStdout(), "SUBJECT", "VERSION", "ID", "TYPE")
		for _, v := range versions {
			table.Row(v.Subject, fmt.Sprint(v.Version), fmt.Sprint(v.ID), string(cmp.Or(v.Type, schema.Avro)))
		}
		return table.Flush()
	})
}

func atMostOneSubject(c *cobra.Command, args []string) error {
	if len(args) > 1 {
		return cli.Usagef(c, "give at most one SUBJECT")
	}
	return nil
}

func (c call) list(args []string) ([]wire.Schema, error) {
	if len(args) == 0 {
		return c.client.LatestVersions(c.Context())
	}
	numbers, err := c.client.Versions(c.Context(), args[0], false)
	if err != nil {
		return nil, err
	}
	var versions []wire.Schema
	for _, number := range numbers {
		v, err := c.client.Version(c.Context(), args[0], number)
		if err != nil {
			return nil, err
		}
		versions = append(versions, wire.Encode(v))
	}
	return versions, nil
}

// parseVersion reads a positive number or "latest".
func parseVersion(c *cobra.Command, text string) (int32, error) {
	if text == "latest" {
		return wire.Latest, nil
	}
	number, err := strconv.ParseInt(text, 10, 32)
	if err != nil || number <= 0 {
		return 0, cli.Usagef(c, "a version is a positive number or latest, not %q", text)
	}
	return int32(number), nil
}

func newSchemaGet(server *connection) *cobra.Command {
	c := &cobra.Command{
		Use:     "get [SUBJECT]",
		Short:   "Print a schema, by subject or by id",
		Example: "  tidemark schema get orders-value\n  tidemark schema get orders-value --version 1\n  tidemark schema get --id 7",
		Args:    atMostOneSubject,
	}
	version := c.Flags().String("version", "latest", "the version of the subject")
	id := c.Flags().Int32("id", 0, "the id that records carry, in place of a subject")
	return server.runs(c, func(c call, args []string) error {
		byID := c.Flags().Changed("id")
		if byID == (len(args) == 1) || (byID && c.Flags().Changed("version")) {
			return cli.Usagef(c.Command, "give either SUBJECT, perhaps with --version, or --id")
		}
		number, err := parseVersion(c.Command, *version)
		if err != nil {
			return err
		}
		var v schema.Version
		if byID {
			v, err = c.client.Definition(c.Context(), *id)
		} else {
			v, err = c.client.Version(c.Context(), args[0], number)
		}
		if err != nil {
			return err
		}
		if c.asJSON {
			return render.WriteJSON(c.OutOrStdout(), wire.Encode(v))
		}
		return printSchema(c.OutOrStdout(), v.Text)
	})
}

// printSchema indents JSON. Only a terminal gets control characters escaped, so that a file can be registered again.
func printSchema(w io.Writer, text string) error {
	var indented bytes.Buffer
	if json.Indent(&indented, []byte(text), "", "  ") == nil {
		text = indented.String()
	}
	text = strings.TrimRight(text, "\r\n")
	if render.IsTerminal(w) {
		text = render.Lines(strings.NewReplacer("\r\n", "\n", "\t", "  ").Replace(text))
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

func newSchemaDelete(server *connection) *cobra.Command {
	c := &cobra.Command{
		Use:   "delete SUBJECT",
		Short: "Delete a subject or one version",
		Long: `Delete a subject or one version. Records that were written with its schemas stay readable, because the ids still resolve.
After that, --permanent also removes the schemas that no other subject has. Their ids are never used again.`,
		Example: "  tidemark schema delete orders-value --version 3\n  tidemark schema delete orders-value\n  tidemark schema delete orders-value --permanent",
		Args:    cli.Exactly("SUBJECT"),
	}
	version := c.Flags().String("version", "", "only this version: a number or latest")
	permanent := c.Flags().Bool("permanent", false, "remove what was deleted before; records with its ids can no longer be decoded")
	return server.runs(c, func(c call, args []string) (err error) {
		action := cli.Deletion(args[0])
		var number int32
		if c.Flags().Changed("version") {
			if number, err = parseVersion(c.Command, *version); err != nil {
				return err
			}
			action.Text += " version " + *version
		}
		if err := c.client.Delete(c.Context(), args[0], number, *permanent); err != nil {
			return err
		}
		return cli.ReportActions(c.Command, []cli.Action{action}, c.asJSON)
	})
}
