package pgsource

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"github.com/tidemark-io/tidemark/internal/format/postgres/pgvalue"
	"github.com/tidemark-io/tidemark/internal/format/table/texttype"
)

// Relation is a table or a partition.
type Relation struct {
	OID    uint32 `json:"oid"`
	Schema string `json:"schema"`
	Name   string `json:"name"`
}

// String returns SCHEMA.NAME.
func (r Relation) String() string { return r.Schema + "." + r.Name }

// Quoted returns the name for use in SQL.
func (r Relation) Quoted() string { return Quote(r.Schema, r.Name) }

// IsChunk reports whether TimescaleDB keeps it for a hypertable, from which it inherits. It is altered only through that.
func (r Relation) IsChunk() bool { return r.Schema == "_timescaledb_internal" }

// Table is what the catalog says about a table. Captures store it, and compare it with a later one to learn what has changed.
type Table struct {
	Relation
	// File changes when the table is rewritten or truncated.
	File uint32 `json:"file,omitempty"`
	// Toast is the OID of the table with its large values, or 0. A rewrite by ALTER TABLE changes it; VACUUM FULL and TRUNCATE do not.
	Toast         uint32   `json:"toast,omitempty"`
	IsPartitioned bool     `json:"partitioned,omitempty"`
	Columns       []Column `json:"columns"`
	// Key has the numbers of the columns that identify a row in the stream: those of the replica identity's index, or else of the
	// primary key, or else with REPLICA IDENTITY FULL of a unique index.
	Key             []int16 `json:"key"`
	IsKeyDeferrable bool    `json:"deferrable,omitempty"`
	// KeyConstraint is the OID of the primary key, which REINDEX keeps, or of the unique index that stands in for it, or 0.
	KeyConstraint uint32 `json:"key_constraint,omitempty"`
	// HasFullIdentity is set if the table, or else each partition, has REPLICA IDENTITY FULL.
	HasFullIdentity bool `json:"full_identity,omitempty"`
	// LacksIdentity is set if the table or one of its partitions has a replica identity without that key.
	LacksIdentity bool `json:"lacks_identity,omitempty"`
	// HasGeneratedIdentity is set for REPLICA IDENTITY FULL with a generated column, from PostgreSQL 18 on.
	HasGeneratedIdentity bool `json:"generated_identity,omitempty"`
	// RefusesFullIdentity is set if REPLICA IDENTITY FULL would have that effect.
	RefusesFullIdentity bool `json:"refuses_full_identity,omitempty"`
	// UniqueIndex names an index that could be the replica identity of a table without a usable key.
	UniqueIndex string `json:"unique_index,omitempty"`
	// Partitions are the leaves, or the tables that inherit from it, ordered by OID.
	Partitions []Partition `json:"partitions,omitempty"`
	// Members is ordered by OID. It is empty if one key covers all rows.
	Members []Member `json:"members,omitempty"`
	// HasUnlogged is set if the table or a partition is unlogged or foreign, so that its changes are not in the WAL.
	HasUnlogged bool `json:"unlogged,omitempty"`
	// Texts has a hash for each definition on which the text of its values depends, such as an enum's label.
	Texts []uint32 `json:"texts,omitempty"`
	// Labels has, for each enum within its columns' types, the transaction that gave each label its name. It is not saved.
	Labels map[uint32]map[string]uint32 `json:"-"`

	IsPublished bool `json:"published,omitempty"`
	// Membership identifies the entry that names the table in the publication. It is 0 if there is none, as with FOR ALL TABLES.
	Membership uint32 `json:"membership,omitempty"`
	// SchemaMembership is set if it is published only as part of its schema. It changes when the schema is published again, and
	// when the table returns from another schema.
	SchemaMembership string `json:"schema_membership,omitempty"`
	// IsFiltered is set if the publication has a row filter for it, or a column list that makes its updates fail.
	IsFiltered bool `json:"filtered,omitempty"`

	MayUseSchema   bool `json:"may_use_schema,omitempty"`
	MaySelect      bool `json:"may_select,omitempty"`
	IsOwned        bool `json:"owned,omitempty"`
	HasRowSecurity bool `json:"row_security,omitempty"`
	// HidesSystemColumns is set if the user has grants only on columns, and not on both ctid and tableoid.
	HidesSystemColumns bool `json:"hides_system_columns,omitempty"`
	// Rows is an estimate, or -1.
	Rows int64 `json:"rows"`
}

// Partition is a leaf of a partitioned table.
type Partition struct {
	OID   uint32 `json:"oid"`
	File  uint32 `json:"file"`
	Toast uint32 `json:"toast,omitempty"`
	// Attached changes when it, or a partition between it and the table, is attached again.
	Attached int64 `json:"attached"`
}

// Column is a column that is not dropped.
type Column struct {
	Number   int16  `json:"number"`
	Name     string `json:"name"`
	TypeOID  uint32 `json:"type_oid"`
	Modifier int32  `json:"modifier"`
	// Xmin is the transaction that last changed its definition.
	Xmin        uint32 `json:"xmin"`
	IsGenerated bool   `json:"generated,omitempty"`
	// HasMissing is set if rows that are older than the column have a value: its default, or that of an inheriting table's own column.
	HasMissing bool `json:"missing,omitempty"`
	// IsDenied is set if the user may not select it, and IsUnlisted if a column list of the publication lacks it.
	IsDenied   bool `json:"denied,omitempty"`
	IsUnlisted bool `json:"unlisted,omitempty"`
	// Enums is nil unless its type has one. It is not saved.
	Enums *pgvalue.Enums `json:"-"`

	Type pgvalue.Type `json:"type,omitzero"`
	// TypeName names its type, or that of its elements, without domains and as package texttype takes it. Releases before 0.8.0 lack it.
	TypeName string `json:"type_name,omitempty"`
	// Labels lists the type's labels in their order, if it is an enum. Releases before 0.12.0 lack them.
	Labels []string `json:"labels,omitempty"`
	// HasTooManyLabels says that they were left out for their size.
	HasTooManyLabels bool `json:"too_many_labels,omitempty"`
	// Collation is zero if its values sort by their bytes, or have no collation. Releases before 0.8.0 lack it.
	Collation texttype.Collation `json:"collation,omitzero"`
	// IsNumeric is set for the type numeric and its domains.
	IsNumeric bool `json:"numeric,omitempty"`
	// Base is set for a column of the key. It is its type without domains.
	Base Relation `json:"base,omitzero"`
}

// Publication is what the catalog says about a publication.
type Publication struct {
	// OID is 0 if there is none with the name.
	OID uint32 `json:"oid"`
	// Stamp changes with its options.
	Stamp string `json:"stamp"`
	// IsComplete is set if it publishes inserts, updates, deletes and truncations.
	IsComplete bool `json:"complete"`
	// ViaRoot is set if changes of partitions come under the name of their table.
	ViaRoot bool `json:"via_root"`
	// Members are the relations that it names.
	Members []Relation `json:"members"`
}

// Catalog is some tables and a publication.
type Catalog struct {
	Tables      []*Table
	Publication Publication
	Listing     *Listing
}

// OIDs from 16384 on belong to users' objects. JSON has an oid as a string, hence the casts.

// digestSQL sums a hash of each row version in the catalogs that [Conn.Catalog] reads.
const digestSQL = `SELECT concat_ws(' ',
	(SELECT sum(hashtext(concat(oid, ' ', xmin, ' ', relfilenode))) FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'p', 'f', 'c') AND relpersistence <> 't'),
	(SELECT sum(hashint4(attrelid::int4 # xmin::text::int8::bit(32)::int4)) FROM pg_attribute WHERE attrelid >= 16384 AND attnum > 0),
	(SELECT sum(hashtext(concat(indexrelid, ' ', xmin))) FROM pg_index WHERE indexrelid >= 16384 AND indisunique),
	(SELECT sum(hashtext(concat(inhrelid, ' ', xmin))) FROM pg_inherits),
	(SELECT sum(hashtext(concat(oid, ' ', xmin))) FROM pg_enum),
	(SELECT sum(hashtext(concat(oid, ' ', xmin))) FROM pg_type WHERE oid >= 16384 AND typtype IN ('d', 'e', 'r')),
	(SELECT sum(hashtext(concat(oid, ' ', xmin))) FROM pg_namespace),
	(SELECT sum(hashtext(concat(oid, ' ', xmin))) FROM pg_publication),
	(SELECT sum(hashoid(oid)) FROM pg_publication_rel),
	(SELECT sum(hashoid(oid)) FROM pg_publication_namespace),
	current_setting('lc_monetary'))`

// Digest returns a text that changes whenever the result of [Conn.Catalog] does, except by estimates and roles. It costs much less.
func (c *Conn) Digest(ctx context.Context) (string, error) {
	return c.text(ctx, digestSQL)
}

// Catalog reads the tables that choose returns the OIDs of, as of the same moment as the listing.
func (c *Conn) Catalog(ctx context.Context, publication string, choose func(*Listing) []uint32) (catalog *Catalog, err error) {
	err = c.inTransaction(ctx, func() error {
		if err := c.exec(ctx, "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ"); err != nil {
			return err
		}
		all, err := c.list(ctx)
		if err != nil {
			return err
		}
		catalog, err = c.catalogOf(ctx, publication, choose(all), true)
		if err == nil {
			catalog.Listing = all
		}
		return err
	})
	return catalog, err
}

// catalogSQL is one statement, so that all of its result is of one moment. It takes no lock on the tables.
// It reads locales through JSON, because their columns differ between versions. With musl, a database sorts by bytes in any locale.
const catalogSQL = `WITH RECURSIVE
publication AS (SELECT oid, xmin, pubviaroot, pubinsert AND pubupdate AND pubdelete AND pubtruncate AS complete, puballtables FROM pg_publication WHERE pubname = $1),
entries AS (SELECT r.oid, r.prrelid, r.prqual IS NOT NULL AS filtered, r.prattrs::int2[] AS listed
	FROM pg_publication_rel r JOIN publication p ON p.oid = r.prpubid),
paths (root, oid, attached) AS (
	SELECT oid, oid, 0::int8 FROM unnest($2::oid[]) oid
	UNION ALL SELECT t.root, i.inhrelid, t.attached + i.xmin::text::int8
	FROM paths t JOIN pg_inherits i ON i.inhparent = t.oid JOIN pg_class c ON c.oid = i.inhrelid AND c.relpersistence <> 't'),
tree AS (SELECT root, oid, sum(attached) AS attached FROM paths GROUP BY root, oid),
keyed AS (
	SELECT t.root, c.oid, (k.indkey::int2[])[0:k.indnkeyatts - 1] AS key, NOT k.indimmediate AS is_deferrable,
		k.indimmediate AND c.relreplident <> 'n' AND (c.relreplident <> 'i' OR k.indisreplident) AS is_identified,
		coalesce((SELECT oid FROM pg_constraint WHERE conrelid = c.oid AND contype = 'p' AND k.indexrelid IS DISTINCT FROM u.stands_in), u.stands_in)::int8 AS key_constraint,
		CASE WHEN k.indimmediate IS NOT true THEN u.relname END AS unique_index
	FROM tree t JOIN pg_class c ON c.oid = t.oid
	LEFT JOIN LATERAL (SELECT x.relname, CASE WHEN c.relreplident = 'f' THEN x.oid END AS stands_in FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid
		WHERE i.indrelid = c.oid AND c.relkind = 'r' AND i.indisunique AND i.indisvalid AND i.indimmediate AND i.indpred IS NULL AND i.indexprs IS NULL
		AND NOT EXISTS (SELECT FROM pg_index p WHERE p.indrelid = c.oid AND p.indisprimary AND p.indimmediate)
		AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]) AND (NOT attnotnull OR attgenerated <> ''))
		ORDER BY i.indnkeyatts, x.relname LIMIT 1) u ON true
	LEFT JOIN LATERAL (SELECT * FROM pg_index i WHERE i.indrelid = c.oid AND i.indisvalid
		AND (i.indisprimary OR (i.indisreplident AND c.relreplident = 'i') OR i.indexrelid = u.stands_in)
		ORDER BY i.indisreplident AND c.relreplident = 'i' DESC, i.indimmediate DESC LIMIT 1) k ON true
	WHERE NOT (c.relispartition AND EXISTS (SELECT FROM pg_index WHERE indrelid = t.root AND indisprimary AND indisvalid))),
parts AS (
	SELECT t.root,
		json_agg(json_build_object('oid', c.oid::int8, 'file', c.relfilenode::int8, 'toast', c.reltoastrelid::int8, 'attached', t.attached) ORDER BY c.oid)
			FILTER (WHERE c.oid <> t.root AND c.relkind <> 'p') AS partitions,
		bool_or(c.relkind = 'f' OR c.relpersistence <> 'p') AS unlogged,
		bool_or(c.relreplident = 'n' OR (c.relreplident = 'i' AND NOT EXISTS (
			SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisreplident AND (i.indisprimary OR (c.oid = t.root AND c.relkind = 'r'))))) AS lacks_identity,
		bool_or(c.relreplident = 'f' AND current_setting('server_version_num')::int >= 180000
			AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '' AND NOT attisdropped)) AS generated_identity,
		bool_and(c.relreplident = 'f' OR c.relkind = 'p') AS full_identity,
		bool_or(e.filtered OR (e.listed IS NOT NULL AND c.relreplident = 'f')) AS filtered,
		array_agg(c.oid) AS oids,
		bool_or(c.oid = t.root AND (e.oid IS NOT NULL OR c.relnamespace IN (SELECT oid FROM schemas))) OR (SELECT puballtables FROM publication) AS published,
		max(e.oid::int8) FILTER (WHERE c.oid = t.root) AS membership,
		coalesce(sum(c.reltuples::int8) FILTER (WHERE c.relkind = 'r' AND c.reltuples >= 0), -1) AS rows
	FROM tree t JOIN pg_class c ON c.oid = t.oid LEFT JOIN entries e ON e.prrelid = c.oid GROUP BY t.root),
used (oid) AS (
	SELECT DISTINCT atttypid FROM pg_attribute WHERE attrelid = ANY ($2::oid[]) AND (attnum > 0 OR attname = 'tableoid') AND NOT attisdropped
	UNION VALUES ('text'::regtype::oid), ('int8'::regtype)
	UNION SELECT part FROM used u JOIN pg_type t ON t.oid = u.oid, LATERAL (
		SELECT t.typbasetype UNION ALL SELECT t.typelem
		UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0
		UNION ALL SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)) parts (part) WHERE part <> 0),
locales (oid, locale, rules, nondeterministic) AS (
	SELECT oid, coalesce(j ->> 'colllocale', j ->> 'colliculocale', collcollate), j ->> 'collicurules', NOT collisdeterministic
	FROM pg_collation c, to_jsonb(c) j WHERE collprovider IN ('c', 'i') AND oid IN (SELECT attcollation FROM pg_attribute WHERE attrelid = ANY ($2::oid[]))
	UNION ALL SELECT '"default"'::regcollation::oid, coalesce(j ->> 'datlocale', j ->> 'daticulocale', datcollate), j ->> 'daticurules', false
	FROM pg_database d, to_jsonb(d) j WHERE datname = current_database() AND 'a'::text < 'B'),
collations AS MATERIALIZED (
	SELECT oid, json_build_object('locale', concat(coalesce(nullif(locale, ''), 'und'), CASE WHEN rules <> '' THEN ' with rules' END),
		'nondeterministic', nondeterministic) AS described
	FROM locales WHERE locale !~ '^(C|POSIX)([.]|$)'),
schemas AS (SELECT s.oid AS entry, s.pnnspid AS oid FROM pg_publication_namespace s JOIN publication p ON p.oid = s.pnpubid)
SELECT json_build_object(
'publication', (SELECT json_build_object('oid', p.oid::int8, 'complete', p.complete, 'via_root', p.pubviaroot,
	'stamp', concat(p.oid, ' ', p.xmin),
	'members', (SELECT json_agg(json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname))
		FROM entries e JOIN pg_class c ON c.oid = e.prrelid JOIN pg_namespace n ON n.oid = c.relnamespace WHERE $3::bool)) FROM publication p),
'tables', (SELECT json_agg(json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname, 'file', c.relfilenode::int8,
	'partitioned', c.relkind = 'p', 'partitions', p.partitions, 'unlogged', p.unlogged, 'lacks_identity', p.lacks_identity,
	'generated_identity', p.generated_identity, 'published', p.published, 'membership', p.membership, 'filtered', p.filtered, 'rows', p.rows,
	'toast', c.reltoastrelid::int8, 'full_identity', p.full_identity,
	'key_constraint', k.key_constraint, 'unique_index', k.unique_index,
	'members', CASE WHEN p.partitions IS NOT NULL AND (c.relkind = 'r' OR k.key IS NULL) THEN (
		SELECT json_agg(json_build_object('oid', m.oid::int8, 'schema', mn.nspname, 'name', m.relname, 'unique_index', mk.unique_index,
			'key', (SELECT json_agg(attname ORDER BY array_position(mk.key, attnum)) FROM pg_attribute WHERE attrelid = m.oid AND attnum = ANY (mk.key) AND mk.is_identified),
			'published', e.oid IS NOT NULL OR m.relnamespace IN (SELECT oid FROM schemas) OR (SELECT puballtables FROM publication) OR (m.relispartition AND p.published),
			'owned', pg_has_role(m.relowner, 'USAGE'), 'full_identity', m.relreplident = 'f', 'stamp', coalesce(e.oid::int8, 0) + coalesce(mk.key_constraint, 0) + m.relnamespace::int8) ORDER BY m.oid)
		FROM keyed mk JOIN pg_class m ON m.oid = mk.oid JOIN pg_namespace mn ON mn.oid = m.relnamespace LEFT JOIN entries e ON e.prrelid = m.oid
		WHERE mk.root = c.oid AND m.relkind <> 'p') END,
	'schema_membership', (SELECT concat(s.entry, ' ', (SELECT max(d.xmin::text) FROM pg_depend d
			WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.refclassid = 'pg_namespace'::regclass))
		FROM schemas s WHERE s.oid = c.relnamespace AND p.membership IS NULL),
	'may_use_schema', has_schema_privilege(n.oid, 'USAGE'), 'may_select', has_table_privilege(c.oid, 'SELECT'),
	'owned', pg_has_role(c.relowner, 'USAGE'), 'row_security', row_security_active(c.oid),
	'refuses_full_identity', current_setting('server_version_num')::int >= 180000
		AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = ANY (p.oids) AND attgenerated <> '' AND NOT attisdropped),
	'hides_system_columns', NOT (has_column_privilege(c.oid, 'ctid', 'SELECT') AND has_column_privilege(c.oid, 'tableoid', 'SELECT')),
	'key', k.key, 'deferrable', k.is_deferrable,
	'columns', (SELECT json_agg(json_build_object('number', attnum, 'name', attname, 'type_oid', atttypid::int8, 'modifier', atttypmod,
			'xmin', xmin::text::int8, 'generated', attgenerated <> '', 'missing', attname = ANY (missing.names),
			'collation', (SELECT described FROM collations WHERE collations.oid = attcollation),
			'denied', NOT has_column_privilege(c.oid, attnum, 'SELECT'), 'unlisted', attname = ANY (unlisted.names)) ORDER BY attnum)
		FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped)) ORDER BY c.oid)
	FROM parts p JOIN pg_class c ON c.oid = p.root JOIN pg_namespace n ON n.oid = c.relnamespace
	JOIN keyed k ON k.root = c.oid AND k.oid = c.oid,
	LATERAL (SELECT array_agg(DISTINCT attname) AS names FROM pg_attribute WHERE attrelid = ANY (p.oids)
		AND (atthasmissing OR (attrelid <> c.oid AND attislocal))) missing,
	LATERAL (SELECT array_agg(DISTINCT attname) AS names FROM entries e JOIN pg_attribute ON attrelid = e.prrelid AND attnum > 0 AND attnum <> ALL (e.listed)
		WHERE e.listed IS NOT NULL AND e.prrelid = ANY (p.oids)) unlisted),
'types', (SELECT json_agg(json_build_object('oid', t.oid::int8, 'schema', n.nspname, 'name', t.typname,
	'kind', t.typtype, 'base', t.typbasetype::int8, 'modifier', t.typtypmod, 'delimiter', t.typdelim,
	'element', CASE WHEN t.typinput = 'array_in'::regproc THEN t.typelem::int8 END,
	'parts', (SELECT json_agg(part::int8 ORDER BY number) FROM (SELECT atttypid, attnum FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped
		UNION ALL SELECT rngsubtype, 0 FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)) parts (part, number)),
	'labels', (SELECT json_object_agg(enumlabel, xmin::text::int8) FROM pg_enum WHERE enumtypid = t.oid),
	'ordered', (SELECT json_agg(enumlabel ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid),
	'texts', CASE
		WHEN t.typtype = 'e' THEN (SELECT json_agg(concat(oid, ' ', xmin) ORDER BY oid) FROM pg_enum WHERE enumtypid = t.oid)
		WHEN t.typtype = 'c' THEN (SELECT json_build_array(concat(t.oid, ' ', array_agg(attnum ORDER BY attnum)))
			FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped)
		WHEN t.oid = 'money'::regtype THEN json_build_array(current_setting('lc_monetary')) END))
	FROM used u JOIN pg_type t ON t.oid = u.oid JOIN pg_namespace n ON n.oid = t.typnamespace))`

// MissingValue returns the text that all rows older than a column have in it. It is nil if the catalog has no such value, or if the
// column has changed since it was read.
func (c *Conn) MissingValue(ctx context.Context, t *Table, column Column) (text []byte, err error) {
	var oids []uint32
	for _, file := range t.files() {
		oids = append(oids, file.OID)
	}
	err = c.eachRow(ctx, `SELECT array_to_string(attmissingval, '') COLLATE "C" FROM pg_attribute
		WHERE attrelid = ANY ($1::oid[]) AND attname = $2 AND atthasmissing AND (attrelid = $3::oid OR NOT attislocal)
		AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = $3::oid AND attname = $2 AND xmin::text = $4)
		GROUP BY 1 HAVING count(*) = cardinality($1::oid[])`,
		[]string{oidsText(oids), column.Name, fmt.Sprint(t.OID), fmt.Sprint(column.Xmin)}, func(values [][]byte) { text = bytes.Clone(values[0]) })
	return text, err
}

func (c *Conn) catalogOf(ctx context.Context, publication string, oids []uint32, withMembers bool) (*Catalog, error) {
	var result struct {
		Publication Publication
		Tables      []*Table
		Types       []*pgType
	}
	if err := c.decode(ctx, &result, catalogSQL, publication, oidsText(oids), strconv.FormatBool(withMembers)); err != nil {
		return nil, err
	}
	known := types{}
	for _, t := range result.Types {
		known[t.OID] = t
	}
	for _, t := range result.Tables {
		t.combine()
		if t.needsMultiset() {
			t.makeMultiset()
		}
		t.takeMembers()
		if err := known.resolve(t); err != nil {
			return nil, err
		}
	}
	return &Catalog{Tables: result.Tables, Publication: result.Publication}, nil
}
