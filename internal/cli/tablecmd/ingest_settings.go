package tablecmd

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// settings is the flags that create and alter share.
type ingestSettings struct {
	spec *protocol.IngestionSpec
	// own has one flag for each member of the spec's JSON form.
	own   *pflag.FlagSet
	table *Definition
	// exclude and columns are lists as they were given.
	exclude, columns []string
}

func addIngestSettings(c *cobra.Command, spec *protocol.IngestionSpec) *ingestSettings {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	s := &ingestSettings{spec: spec, own: flags}
	flags.StringVar(&spec.Format, "format", "auto", "how values are encoded")
	flags.StringVar(&spec.Subject, "subject", "", "read values that have no schema id with the latest schema of this `SUBJECT`")
	flags.StringSliceVar(&spec.Include, "include", nil, "add the columns _key, _headers, _timestamp, _partition, _offset, _topic or _type (the schema's name)")
	flags.StringArrayVar(&s.exclude, "exclude", nil, "do not store the fields at these paths, such as user.email; * is any name, and ** any depth")
	flags.StringArrayVar(&s.columns, "column", nil, "add a column with the value of a nested field, such as repo_id=repository.id")
	cli.SplitAs(flags, "exclude", cmdline.Paths)
	cli.SplitAs(flags, "column", cmdline.Paths)
	flags.StringVar(&spec.Where, "where", "", "store only the rows that match this `FILTER`")
	flags.BoolVar(&spec.SkipUnmatched, "skip-unmatched", false, "with a primary key, let a record that --where leaves out keep the earlier row of its key")
	flags.BoolVar(&spec.SoftDeletes, "soft-deletes", false, "keep a deleted row, with the time of its deletion in the column _deleted_at")
	flags.BoolVar(&spec.SharedKeys, "shared-keys", false, "let rows replace and delete those that other topics have written to the same table")
	flags.StringSliceVar(&spec.KeyColumns, "key-columns", nil, "take these columns from the record's key: its fields, or a plain key for one column")
	flags.StringVar(&spec.OnError, "on-error", protocol.OnErrorTable, "a record that does not fit goes to TABLE_errors, or pauses the ingestion")
	flags.BoolVar(&spec.IgnoreExtra, "ignore-extra", false, "leave out the fields that the table lacks, instead of adding them")
	flags.BoolVar(&spec.Strict, "strict", false, "JSON that does not fit its column is an error, instead of widening it or going to _rest")
	flags.StringVar(&spec.Epoch, "epoch", "", "JSON numbers in declared timestamp and date columns count this unit from 1970")
	cli.NameValue(flags, "epoch", "s|ms|us|ns")
	cli.NameValue(flags, "format", "auto|json|avro|protobuf|json-schema|debezium|raw")
	cli.NameValue(flags, "include", "key,headers,timestamp,partition,offset,topic,type")
	cli.NameValue(flags, "exclude", "PATH,...")
	cli.NameValue(flags, "column", "NAME=PATH,...")
	cli.NameValue(flags, "key-columns", "COLUMN,...")
	cli.NameValue(flags, "on-error", "table|pause")
	c.Flags().AddFlagSet(flags)
	s.table = AddDefinition(c, "columns of a new table; the others come from the records")
	return s
}

// parse completes the spec once the flags are set.
func (s *ingestSettings) parse(c *cobra.Command) (err error) {
	s.spec.Options = s.table.Options()
	warnOfPartitionPerKey(c, s.spec.Options.PartitionBy, s.spec.Options.PrimaryKey)
	if !c.Flags().Changed("buckets") { // an existing table may have any number
		s.spec.Options.Buckets = 0
	}
	s.spec.Exclude = withoutEmpty(s.exclude)
	for _, text := range withoutEmpty(s.columns) {
		name, path, found := strings.Cut(text, "=")
		if !found {
			return cli.Usagef(c, "--column takes NAME=PATH, such as repo_id=repository.id, not %q", text)
		}
		s.spec.Columns = append(s.spec.Columns, protocol.IngestionColumn{Name: strings.TrimSpace(name), Path: strings.TrimSpace(path)})
	}
	if err := convert.CheckSpec(*s.spec); err != nil {
		return cli.Usagef(c, "%v", err)
	}
	s.spec.Schema.Schema, err = s.table.Schema(c)
	return err
}

// withoutEmpty drops what a flag with an empty value, which resets a setting, has added.
func withoutEmpty(items []string) []string {
	return slices.DeleteFunc(items, func(item string) bool { return item == "" })
}

// memberOf returns the member of the spec's JSON form that a flag sets.
func memberOf(flag string) string {
	if flag == "column" {
		return "columns"
	}
	return strings.ReplaceAll(flag, "-", "_")
}

// changed returns the members of the spec whose flags were given. One that JSON omits is nil, which restores its default.
func (s *ingestSettings) changed() (map[string]json.RawMessage, error) {
	text, err := json.Marshal(s.spec)
	if err != nil {
		return nil, err
	}
	var all map[string]json.RawMessage
	if err := json.Unmarshal(text, &all); err != nil {
		return nil, err
	}
	changed := map[string]json.RawMessage{}
	s.own.VisitAll(func(f *pflag.Flag) {
		if name := memberOf(f.Name); f.Changed {
			changed[name] = all[name]
		}
	})
	s.table.Flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name == "schema" {
			changed["schema"] = all["schema"]
		} else if f.Changed {
			changed["options"] = all["options"]
		}
	})
	return changed, nil
}
