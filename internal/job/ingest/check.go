package ingest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/internal/base/warning"
	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowcast"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

var namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[A-Za-z0-9._-]{1,249}$`) })

func invalid(format string, args ...any) error {
	return tableservice.Errorf(tableservice.Invalid, format, args...)
}

// normalize spells out the defaults of a definition's settings.
func (d *definition) normalize() {
	d.Table = protocol.FullName(d.Table)
	d.OnError = cmp.Or(d.OnError, protocol.OnErrorTable)
	if d.Format == "auto" {
		d.Format = ""
	}
}

// check validates a definition by itself.
func (d *definition) check() error {
	switch {
	case d.Parent == nil && !namePattern().MatchString(d.Name):
		return invalid("an ingestion's name has 1 to 249 ASCII letters, digits, dots, _ and -, unlike %.200q", d.Name)
	case d.Topic == "" && d.Topics == "":
		return invalid("an ingestion needs a topic")
	case d.Topic != "" && d.Topics != "":
		return invalid("an ingestion has a topic or a pattern of topics, not both")
	case d.OnError != protocol.OnErrorTable && d.OnError != protocol.OnErrorPause:
		return invalid("on_error is %q or %q, not %.100q", protocol.OnErrorTable, protocol.OnErrorPause, d.OnError)
	}
	if err := convert.CheckSpec(d.IngestionSpec); err != nil {
		return invalid("%v", err)
	}
	if d.Topics != "" {
		return d.checkPattern()
	}
	return cmp.Or(tablecatalog.CheckName(d.Table), tablecatalog.CheckName(d.errorsBase()))
}

// checkGiven is check for settings that a user has just given.
func (d *definition) checkGiven() error {
	if err := d.check(); err != nil {
		return err
	}
	if err := convert.CheckPaths(d.IngestionSpec); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// settingsOf returns the members of a definition's JSON form that users set.
func settingsOf(spec protocol.IngestionSpec) map[string]json.RawMessage {
	var settings map[string]json.RawMessage
	_ = json.Unmarshal(jobrecord.Encode(spec), &settings) // an object
	return settings
}

// checker compares definitions with the tables, schemas and records that there are. It changes nothing.
type checker struct {
	o            *Options
	definitions  *definitions
	errorsTables *errorsTables
}

func (ck *checker) checkNew(ctx context.Context, d *definition) error {
	return cmp.Or(d.authorize(ctx), ck.definitions.checkAbsent(d))
}

// checkSettings compares a new definition with the tables, schemas and other ingestions that there are.
func (ck *checker) checkSettings(ctx context.Context, d *definition) error {
	if err := ck.checkTables(ctx, d); err != nil {
		return err
	}
	others := ck.definitions.otherTopics(d)
	return cmp.Or(ck.checkEpoch(d), ck.checkSubject(ctx, d), ck.checkChoices(d), ck.checkOptions(d), ck.definitions.checkCollisions(ctx, d, others))
}

// checkAltered checks what has changed as for a new definition. The table may have moved away from the rest since.
func (ck *checker) checkAltered(ctx context.Context, d *definition, changes map[string]json.RawMessage) error {
	changed := *d
	if changes["schema"] == nil {
		changed.Schema = protocol.Schema{}
	}
	if changes["options"] == nil {
		changed.Options = protocol.Options{}
	}
	if err := ck.checkEpoch(d); err != nil {
		return err
	}
	if d.TableID == 0 || changes["format"] != nil {
		if err := ck.checkOptions(d); err != nil {
			return err
		}
	}
	if err := ck.checkSubject(ctx, d); err != nil || d.Topics != "" {
		return err
	}
	return cmp.Or(ck.checkTables(ctx, &changed), ck.checkChoices(d))
}

// authorize checks the rights that running an ingestion always takes, and therefore changing one.
func (d *definition) authorize(ctx context.Context) error {
	if err := auth.Authorize(ctx, auth.Read, auth.Topic(d.Topic)); err != nil {
		return err
	}
	return auth.Authorize(ctx, auth.Write, auth.Topic(d.Table))
}

func (d *definition) checkCreator(ctx context.Context) error {
	if err := auth.FromContext(ctx).CheckRevoked(); err != nil {
		return fmt.Errorf("its creator %s has no rights: %w; 'tidemark ingest alter %s --take-over' runs it with yours", d.Creator.Principal, err, d.Name)
	}
	return nil
}

// checkTables reports now what would stop the ingestion later.
func (ck *checker) checkTables(ctx context.Context, d *definition) error {
	t, err := ck.o.Catalog.Table(d.Table)
	if errors.Is(err, tablecatalog.ErrNotFound) {
		err = auth.AuthorizeCreate(ctx, d.Table)
	} else if err == nil {
		err = cmp.Or(d.checkUnused(t), d.checkKeyed(t), checkNoDefaults(t))
	}
	if err != nil || d.OnError != protocol.OnErrorTable {
		return err
	}
	errorsTable := ck.errorsTables.nameOf(d)
	if err := auth.Authorize(ctx, auth.Write, auth.Topic(errorsTable)); err != nil {
		return err
	}
	t, err = ck.o.Catalog.Table(errorsTable)
	if err != nil {
		return auth.AuthorizeCreate(ctx, errorsTable)
	}
	return checkErrorsTable(t)
}

// checkOptions refuses options with which no records can create the table, and aggregates over a topic of change events.
func (ck *checker) checkOptions(d *definition) error {
	t := ck.definitions.tableOf(d)
	hasChanges := d.Format == protocol.FormatDebezium || (d.Format == "" && ck.definitions.index().isChangelog(d.Topic))
	if hasChanges && len(d.optionsIn(t).Aggregates) > 0 {
		return invalid("%v", convert.ErrAggregatedChanges)
	}
	if t != nil {
		return nil
	}
	if err := ck.o.Catalog.CheckLevel(d.Options); err != nil {
		return err
	}
	schema, options, err := convert.BestTable(d.IngestionSpec)
	if err == nil {
		_, err = tablecatalog.ResolveOptions(options, schema)
	}
	if err != nil {
		return invalid("no records could create table %q: %v", d.Table, strings.TrimPrefix(err.Error(), tablecatalog.ErrInvalid.Error()+": "))
	}
	return nil
}

// checkChoices refuses exclusions, a filter and soft deletes that do not go with the table.
func (ck *checker) checkChoices(d *definition) error {
	t := ck.definitions.tableOf(d)
	if t != nil {
		if err := convert.CheckTable(d.IngestionSpec, t.Newest().Schema, t.Options); err != nil {
			return invalid("%v", err)
		}
	}
	return cmp.Or(d.checkSoftDeletes(t), ck.checkUnmatched(d))
}

// checkUnmatched leaves a changelog to the run, which detects its format.
func (ck *checker) checkUnmatched(d *definition) error {
	if d.Format == "" && ck.definitions.index().isChangelog(d.Topic) {
		return nil
	}
	return d.checkUnmatched(ck.definitions.tableOf(d))
}

// checkUnmatched takes the definition's table, or nil if that does not exist yet.
func (d *definition) checkUnmatched(t *tablecatalog.Table) error {
	if err := convert.CheckUnmatched(d.IngestionSpec, d.optionsIn(t)); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// checkEpoch takes the columns that the table has or is to get, which may be nil.
func (d *definition) checkEpoch(columns *arrow.Schema) error {
	if d.Epoch != "" && d.Topics == "" && !hasTimeColumn(columns) {
		return invalid("an epoch unit needs a declared timestamp or date column, as with --schema 'ts timestamp(ms, UTC)'")
	}
	return nil
}

func (ck *checker) checkEpoch(d *definition) error {
	if t, err := ck.o.Catalog.Table(d.Table); err == nil {
		return d.checkEpoch(t.Newest().Schema)
	}
	return d.checkEpoch(d.Schema.Schema)
}

// hasTimeColumn reports whether a schema has a declared field that takes Unix times.
func hasTimeColumn(schema *arrow.Schema) bool {
	var isTime func(arrow.Field) bool
	isTime = func(f arrow.Field) bool {
		id := f.Type.ID()
		return !arrowcast.IsInferred(f, false) &&
			(id == arrow.TIMESTAMP || id == arrow.DATE32 || id == arrow.DATE64 || slices.ContainsFunc(arrowcast.Children(f.Type), isTime))
	}
	return schema != nil && slices.ContainsFunc(schema.Fields(), isTime)
}

func (d *definition) checkKeyed(t *tablecatalog.Table) error {
	if d.Format == protocol.FormatDebezium && !t.Keyed() {
		return invalid("table %q has no primary key, which Debezium's changes need; the format json stores the events as they are", t.Name)
	}
	return nil
}

// checkNoDefaults refuses a table with a default that is no constant, since a field that a record lacks would silently become null.
func checkNoDefaults(t *tablecatalog.Table) error {
	for _, f := range t.Newest().Schema.Fields() {
		if arrowcast.DefaultOf(f).NeedsValue() && f.Nullable {
			return invalid("column %q of table %q has a default that is no constant, which an ingestion does not apply; "+
				"allow nulls with ALTER TABLE ... ALTER COLUMN ... DROP DEFAULT", f.Name, t.Name)
		}
	}
	return nil
}

// checkUnused refuses a definition of a table that exists and differs from it.
func (d *definition) checkUnused(t *tablecatalog.Table) error {
	if d.Schema.Schema != nil {
		for _, f := range d.Schema.Fields() {
			if have, ok := t.Newest().Schema.FieldsByName(f.Name); !ok || !arrow.TypeEqual(have[0].Type, f.Type) {
				isFixed := slices.Contains(slices.Concat(t.Options.PrimaryKey, t.Options.BucketKey, t.PartitionColumns()), f.Name)
				return invalid("table %q exists and has no column %q of type %s; %s", t.Name, f.Name, f.Type, changeHint(isFixed))
			}
		}
	}
	var given, have map[string]json.RawMessage
	_ = json.Unmarshal(jobrecord.Encode(d.Options), &given)
	_ = json.Unmarshal(jobrecord.Encode(t.Options), &have)
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if !bytes.Equal(given[name], have[name]) {
			isFixed := slices.Contains(fixedOptions, name)
			return invalid("table %q exists and its option %s is not %s; %s", t.Name, name, given[name], changeHint(isFixed))
		}
	}
	return nil
}

// fixedOptions are those that protocol.Alteration lacks.
var fixedOptions = []string{
	"bucket_key", "partition_by", "primary_key", "merge", "version_column", "versioned_deletes", "delete_retention_ms", "aggregates",
}

func changeHint(isFixed bool) string {
	if isFixed {
		return "change a key, the partitions or the type of their columns with 'table rebuild', or else ingest into a new table"
	}
	return "change it with 'table alter'"
}

// checkSubject requires the subject, if there is one, to exist and have the format, and the right to read its topic.
func (ck *checker) checkSubject(ctx context.Context, d *definition) error {
	if d.Subject == "" {
		return nil
	}
	topic := strings.TrimSuffix(d.Subject, "-value")
	if topic == d.Subject {
		topic = strings.TrimSuffix(d.Subject, "-key")
	}
	if err := auth.Authorize(ctx, auth.Describe, auth.Topic(topic)); err != nil {
		return err
	}
	latest, err := ck.o.Schemas.Latest(ctx, d.Subject)
	if errors.Is(err, schema.ErrNotFound) {
		return fmt.Errorf("subject %.300q %w", d.Subject, tablecatalog.ErrNotFound)
	}
	if err != nil {
		return err
	}
	format := string(decode.FormatOf(latest))
	if d.Format != "" && d.Format != protocol.FormatDebezium && d.Format != format {
		return invalid("subject %.300q has the format %s, not %s", d.Subject, format, d.Format)
	}
	if guess := protomessage.DescribeGuess(latest.Protobuf); guess != "" {
		warning.Add(ctx, "%s", guess)
	}
	return nil
}
