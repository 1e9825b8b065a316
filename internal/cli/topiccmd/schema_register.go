package topiccmd

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/textfile"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/render"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/compat"
	"github.com/tidemark-io/tidemark/internal/format/schema/wire"
)

func newSchemaRegister(server *connection) *cobra.Command {
	c := &cobra.Command{
		Use:   "register SUBJECT FILE",
		Short: "Add a schema to a subject",
		Long:  "Add a schema as the next version of a subject, unless the subject has it already. FILE may be - for standard input.",
		Example: `  tidemark schema register orders-value order.avsc
  tidemark schema register orders-value order.proto --reference common/money.proto=money:1`,
		Args: cli.Exactly("SUBJECT", "FILE"),
	}
	file := addFileFlags(c)
	normalize := c.Flags().Bool("normalize", false, "store the schema in its normal spelling")
	compatibility := c.Flags().String("compatibility", "", fmt.Sprint("first set the subject's level to one of ", compat.Levels()))
	return server.runs(c, func(c call, args []string) error {
		level := compat.Level(strings.ToUpper(*compatibility))
		if level != "" && !level.Valid() {
			return cli.Usagef(c.Command, "--compatibility is one of %v", compat.Levels())
		}
		definition, err := file.read(c.Command, args[1])
		if err != nil {
			return err
		}
		if level != "" {
			if err := c.client.SetCompatibility(c.Context(), args[0], string(level)); err != nil {
				return err
			}
		}
		v, err := c.client.Register(c.Context(), args[0], definition, *normalize)
		if err != nil {
			return err
		}
		if c.asJSON {
			return render.WriteJSON(c.OutOrStdout(), wire.Encode(v))
		}
		_, err = fmt.Fprintf(c.OutOrStdout(), "%s version %d has id %d\n", render.Text(args[0]), v.Version, v.ID)
		return err
	})
}

func newSchemaCheck(server *connection) *cobra.Command {
	c := &cobra.Command{
		Use:     "check SUBJECT FILE",
		Short:   "Test whether a subject would take a schema",
		Long:    "Test whether a schema is compatible with a subject, and change nothing. If it is not, print why and fail.",
		Example: "  tidemark schema check orders-value order.avsc",
		Args:    cli.Exactly("SUBJECT", "FILE"),
	}
	file := addFileFlags(c)
	return server.runs(c, func(c call, args []string) error {
		definition, err := file.read(c.Command, args[1])
		if err != nil {
			return err
		}
		verdict, err := c.client.Check(c.Context(), args[0], definition)
		switch {
		case err != nil:
		case c.asJSON:
			err = render.WriteJSON(c.OutOrStdout(), verdict)
		case verdict.Compatible:
			_, err = fmt.Fprintln(c.OutOrStdout(), "compatible")
		default:
			_, err = fmt.Fprintln(c.OutOrStdout(), render.Lines(strings.Join(verdict.Messages, "\n")))
		}
		if err == nil && !verdict.Compatible {
			return fmt.Errorf("the schema is not compatible with subject %q", args[0])
		}
		return err
	})
}

// fileFlags say how to read a schema's file.
type fileFlags struct {
	format     string
	references []string
}

func addFileFlags(c *cobra.Command) *fileFlags {
	f := &fileFlags{}
	c.Flags().StringVar(&f.format, "type", "", "avro, protobuf or json (default: by the file's name and content)")
	cli.CompleteWords(c, "type", "avro", "protobuf", "json")
	c.Flags().StringArrayVar(&f.references, "reference", nil, "NAME=SUBJECT:VERSION of a type, import or $ref that the schema uses; repeatable")
	return f
}

func (f *fileFlags) read(c *cobra.Command, path string) (d schema.Definition, err error) {
	d.Format = schema.Format(strings.ToUpper(f.format))
	if !slices.Contains([]schema.Format{"", schema.Avro, schema.Protobuf, schema.JSON}, d.Format) {
		return d, cli.Usagef(c, "--type is avro, protobuf or json, not %q", f.format)
	}
	for _, text := range f.references {
		name, target, _ := strings.Cut(text, "=")
		colon := strings.LastIndexByte(target, ':')
		if name == "" || colon <= 0 {
			return d, cli.Usagef(c, "--reference takes NAME=SUBJECT:VERSION, not %q", text)
		}
		version, err := parseVersion(c, target[colon+1:])
		if err != nil {
			return d, err
		}
		d.References = append(d.References, schema.Reference{Name: name, Subject: target[:colon], Version: version})
	}
	d.Text, err = textfile.ReadFile(path, c.InOrStdin(), schema.MaxTextBytes)
	if d.Format == "" {
		d.Format = detectFormat(path, d.Text)
	}
	return d, err
}

// detectFormat takes JSON for Avro unless it has a keyword or type that only JSON Schema knows.
func detectFormat(path, text string) schema.Format {
	extension := strings.ToLower(filepath.Ext(path))
	isJSON := strings.IndexAny(strings.TrimSpace(text), `{["`) == 0
	switch {
	case extension == ".avsc":
		return schema.Avro
	case extension == ".proto" || !isJSON:
		return schema.Protobuf
	}
	var object map[string]any
	_ = json.Unmarshal([]byte(text), &object) // the registry reports what is wrong
	for _, keyword := range []string{"$schema", "$id", "$ref", "oneOf", "anyOf", "allOf"} {
		if object[keyword] != nil {
			return schema.JSON
		}
	}
	if kind := object["type"]; kind == "object" || kind == "integer" || kind == "number" || (kind == nil && object != nil) {
		return schema.JSON
	}
	return schema.Avro
}
