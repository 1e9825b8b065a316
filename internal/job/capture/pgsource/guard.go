package pgsource

import (
	"context"
	"fmt"
)

// keylessSQL selects the tables that publications name, and whose updates PostgreSQL refuses for that reason: they, or a
// partition, lack a usable replica identity. It takes a condition on the publication p and its entry r, and locks no table.
const keylessSQL = `WITH RECURSIVE tree (publication, root, oid) AS (
      SELECT p.pubname, r.prrelid, r.prrelid FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
      WHERE (p.pubupdate OR p.pubdelete) AND %s
      UNION ALL SELECT t.publication, t.root, i.inhrelid
      FROM tree t JOIN pg_inherits i ON i.inhparent = t.oid JOIN pg_class c ON c.oid = i.inhrelid AND c.relispartition)
    SELECT DISTINCT t.publication, t.root FROM tree t JOIN pg_class c ON c.oid = t.oid AND c.relkind = 'r'
    WHERE NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indimmediate
        AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END
        AND (current_setting('server_version_num')::int < 180000 OR NOT EXISTS (SELECT FROM pg_attribute
          WHERE attrelid = c.oid AND attgenerated <> '' AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]))))
      AND (c.relreplident <> 'f' OR (current_setting('server_version_num')::int >= 180000
        AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '' AND NOT attisdropped)))`

// Keyless returns the tables of a publication that cannot be updated while they are in it.
func (c *Conn) Keyless(ctx context.Context, publication string) (tables []Relation, err error) {
	err = c.decode(ctx, &tables, `SELECT json_agg(json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname))
		FROM (`+fmt.Sprintf(keylessSQL, "p.pubname = $1")+`) k JOIN pg_class c ON c.oid = k.root JOIN pg_namespace n ON n.oid = c.relnamespace`, publication)
	return tables, err
}

// Publish adds a table to a publication. It checks the key again once it has the table's lock, for which it may have waited
// behind a migration.
func (c *Conn) Publish(ctx context.Context, publication string, t Relation) error {
	return c.inTransaction(ctx, func() error {
		if err := c.exec(ctx, PublishSQL(publication, t)); err != nil {
			return err
		}
		found, err := c.text(ctx, fmt.Sprintf(keylessSQL, "p.pubname = $1 AND r.prrelid = $2::regclass"), publication, t.Quoted())
		if err == nil && found != "" {
			return fmt.Errorf("%s has just lost its key", t)
		}
		return err
	})
}

// PublicationPrefix begins the names of the publications that are made for captures.
const PublicationPrefix = "tidemark_"

// GuardSQL returns the statements by which a superuser installs an event trigger in a database. It takes a table out of the
// publications of captures within the transaction that drops its key. The statements may be run again.
func GuardSQL() string {
	return `BEGIN;
DROP FUNCTION IF EXISTS tidemark_guard.unpublish() CASCADE;
DROP SCHEMA IF EXISTS tidemark_guard;
CREATE SCHEMA tidemark_guard;
CREATE FUNCTION tidemark_guard.unpublish() RETURNS event_trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
  keyless record;
BEGIN
  FOR keyless IN
    ` + fmt.Sprintf(keylessSQL, "starts_with(p.pubname, '"+PublicationPrefix+"')") + `
  LOOP
    EXECUTE format('ALTER PUBLICATION %I DROP TABLE ONLY %s', keyless.publication, keyless.root::regclass);
    RAISE NOTICE '% has no replica identity, so it was taken out of the publication %', keyless.root::regclass, keyless.publication;
  END LOOP;
EXCEPTION WHEN OTHERS THEN
  RAISE WARNING 'tidemark_guard could not unpublish a table: %', SQLERRM;
END $$;
CREATE EVENT TRIGGER tidemark_guard ON ddl_command_end
WHEN TAG IN ('ALTER TABLE', 'DROP INDEX', 'DROP TYPE', 'DROP DOMAIN', 'DROP COLLATION', 'DROP EXTENSION', 'DROP SCHEMA')
EXECUTE FUNCTION tidemark_guard.unpublish();
ALTER EVENT TRIGGER tidemark_guard ENABLE ALWAYS;
COMMIT;
`
}
