"""The columns of the tables in pg_catalog and information_schema, as PostgreSQL 15 has them.

Columns are grouped under their type. A value after = is the default for rows which give none; otherwise it is null, or false.
relhasoids, proisagg and proiswindow are of earlier releases, whose psql asks for them.
"""

_VIEW = "name: schemaname {0}name {0}owner"
_CONSTRAINT = "name: constraint_catalog='tidemark' constraint_schema constraint_name"
_TABLE = "table_catalog='tidemark' table_schema table_name"

RELATIONS = {
    "pg_namespace": "oid: oid name: nspname oid: nspowner=10 aclitem[]: nspacl",
    "pg_class": """oid: oid name: relname oid: relnamespace reltype=0 reloftype=0 relowner=10 relam relfilenode=0
        reltablespace=0 int4: relpages=0 float4: reltuples=-1 int4: relallvisible=0 oid: reltoastrelid=0
        bool: relhasindex relisshared char: relpersistence='p' relkind int2: relnatts relchecks=0
        bool: relhasrules relhastriggers relhassubclass relrowsecurity relforcerowsecurity relispopulated=true
        char: relreplident='d' bool: relispartition oid: relrewrite=0 xid: relfrozenxid=0 relminmxid=0
        aclitem[]: relacl text[]: reloptions pg_node_tree: relpartbound bool: relhasoids""",
    "pg_attribute": """oid: attrelid name: attname oid: atttypid int4: attstattarget=-1 int2: attlen attnum
        int4: attndims atttypmod bool: attbyval char: attalign attstorage attcompression=''
        bool: attnotnull atthasdef atthasmissing char: attidentity='' attgenerated=''
        bool: attisdropped attislocal=true int4: attinhcount=0 oid: attcollation=0
        aclitem[]: attacl text[]: attoptions attfdwoptions""",
    "pg_type": """oid: oid name: typname oid: typnamespace=11 typowner=10 int2: typlen bool: typbyval
        char: typtype typcategory bool: typispreferred typisdefined=true char: typdelim=','
        oid: typrelid=0 typelem=0 typarray=0 regproc: typinput typoutput typreceive typsend
        char: typalign typstorage bool: typnotnull oid: typbasetype=0 int4: typtypmod=-1 typndims=0
        oid: typcollation=0 pg_node_tree: typdefaultbin text: typdefault aclitem[]: typacl""",
    "pg_index": """oid: indexrelid indrelid int2: indnatts indnkeyatts
        bool: indisunique=true indnullsnotdistinct indisprimary=true indisexclusion indimmediate=true indisclustered
        indisvalid=true indcheckxmin indisready=true indislive=true indisreplident
        int2vector: indkey oidvector: indcollation indclass int2vector: indoption pg_node_tree: indexprs indpred""",
    "pg_constraint": """oid: oid name: conname oid: connamespace char: contype='p'
        bool: condeferrable condeferred convalidated=true oid: conrelid contypid=0 conindid conparentid=0 confrelid=0
        char: confupdtype=' ' confdeltype=' ' confmatchtype=' ' bool: conislocal=true int4: coninhcount=0
        bool: connoinherit=true int2[]: conkey confkey oid[]: conpfeqop conexclop pg_node_tree: conbin""",
    "pg_database": """oid: oid=1 name: datname='tidemark' oid: datdba=10 int4: encoding=6 char: datlocprovider='c'
        bool: datistemplate datallowconn=true int4: datconnlimit=-1 oid: dattablespace=1663
        text: datcollate='C' datctype='C' daticulocale datcollversion aclitem[]: datacl""",
    "pg_roles": """name: rolname bool: rolsuper rolinherit=true rolcreaterole rolcreatedb rolcanlogin=true
        rolreplication int4: rolconnlimit=-1 text: rolpassword timestamptz: rolvaliduntil bool: rolbypassrls
        text[]: rolconfig oid: oid=10""",
    "pg_user": """name: usename oid: usesysid=10 bool: usecreatedb usesuper userepl usebypassrls text: passwd
        timestamptz: valuntil text[]: useconfig""",
    "pg_proc": """oid: oid name: proname oid: pronamespace=11 proowner=10 prolang provariadic=0 char: prokind='f'
        bool: prosecdef proisstrict proretset char: provolatile proparallel int2: pronargs pronargdefaults
        oid: prorettype oidvector: proargtypes oid[]: proallargtypes char[]: proargmodes text[]: proargnames
        pg_node_tree: proargdefaults text: prosrc aclitem[]: proacl bool: proisagg proiswindow""",
    "pg_am": "oid: oid name: amname regproc: amhandler char: amtype",
    "pg_tablespace": "oid: oid=1663 name: spcname='pg_default' oid: spcowner=10 aclitem[]: spcacl text[]: spcoptions",
    "pg_settings": "text: name setting unit category short_desc context vartype source",
    "pg_tables": _VIEW.format("table") + " tablespace bool: hasindexes hasrules hastriggers rowsecurity",
    "pg_matviews": _VIEW.format("matview") + " tablespace bool: hasindexes ispopulated=true text: definition",
    "pg_indexes": "name: schemaname tablename indexname tablespace text: indexdef",
    "pg_stat_user_tables": "oid: relid name: schemaname relname int8: n_live_tup n_dead_tup",
    "pg_statio_all_tables": "oid: relid name: schemaname relname",
    "pg_stat_activity": """oid: datid=1 name: datname='tidemark' int4: pid leader_pid oid: usesysid name: usename
        text: application_name inet: client_addr text: client_hostname int4: client_port
        timestamptz: backend_start xact_start query_start state_change text: wait_event_type wait_event state
        xid: backend_xid backend_xmin int8: query_id text: query backend_type='client backend' """,
    "information_schema.character_sets": """name: character_set_catalog character_set_schema character_set_name
        character_repertoire='UCS' form_of_use='UTF8' default_collate_catalog='tidemark' default_collate_schema
        default_collate_name""",
    "information_schema.schemata": """name: catalog_name='tidemark' schema_name schema_owner default_character_set_catalog
        default_character_set_schema default_character_set_name varchar: sql_path""",
    "information_schema.tables": f"""name: {_TABLE} varchar: table_type='BASE TABLE' name: self_referencing_column_name
        varchar: reference_generation name: user_defined_type_catalog user_defined_type_schema user_defined_type_name
        varchar: is_insertable_into='YES' is_typed='NO' commit_action""",
    "information_schema.columns": f"""name: {_TABLE} column_name int4: ordinal_position
        varchar: column_default is_nullable data_type int4: character_maximum_length character_octet_length
        numeric_precision numeric_precision_radix numeric_scale datetime_precision varchar: interval_type
        int4: interval_precision name: character_set_catalog character_set_schema character_set_name
        collation_catalog collation_schema collation_name domain_catalog domain_schema domain_name
        udt_catalog='tidemark' udt_schema='pg_catalog' udt_name scope_catalog scope_schema scope_name
        int4: maximum_cardinality name: dtd_identifier varchar: is_self_referencing='NO' is_identity='NO'
        identity_generation identity_start identity_increment identity_maximum identity_minimum identity_cycle='NO'
        is_generated='NEVER' generation_expression is_updatable='NO'""",
    "information_schema.table_constraints": f"""{_CONSTRAINT} {_TABLE} varchar: constraint_type='PRIMARY KEY'
        is_deferrable='NO' initially_deferred='NO' enforced='YES' nulls_distinct""",
    "information_schema.key_column_usage": f"""{_CONSTRAINT} {_TABLE} column_name
        int4: ordinal_position position_in_unique_constraint""",
    "information_schema.constraint_column_usage": f"name: {_TABLE} column_name {_CONSTRAINT}",
    # The server has none of the things that the others list.
    "information_schema.views": f"""name: {_TABLE} varchar: view_definition check_option is_updatable is_insertable_into
        is_trigger_updatable is_trigger_deletable is_trigger_insertable_into""",
    "information_schema.referential_constraints": f"""{_CONSTRAINT} unique_constraint_catalog unique_constraint_schema
        unique_constraint_name varchar: match_option update_rule delete_rule""",
    "pg_views": _VIEW.format("view") + " text: definition",
    "pg_attrdef": "oid: oid adrelid int2: adnum pg_node_tree: adbin",
    "pg_auth_members": "oid: roleid member grantor bool: admin_option",
    "pg_collation": "oid: oid name: collname oid: collnamespace collowner char: collprovider int4: collencoding",
    "pg_depend": "oid: classid objid int4: objsubid oid: refclassid refobjid int4: refobjsubid char: deptype",
    "pg_description": "oid: objoid classoid int4: objsubid text: description",
    "pg_shdescription": "oid: objoid classoid text: description",
    "pg_enum": "oid: oid enumtypid float4: enumsortorder name: enumlabel",
    "pg_extension": "oid: oid name: extname oid: extowner extnamespace bool: extrelocatable text: extversion",
    "pg_foreign_server": "oid: oid name: srvname oid: srvowner srvfdw text[]: srvoptions",
    "pg_foreign_table": "oid: ftrelid ftserver text[]: ftoptions",
    "pg_inherits": "oid: inhrelid inhparent int4: inhseqno bool: inhdetachpending",
    "pg_opclass": "oid: oid opcmethod name: opcname oid: opcnamespace opcintype bool: opcdefault",
    "pg_partitioned_table": "oid: partrelid char: partstrat int2: partnatts int2vector: partattrs",
    "pg_policy": """oid: oid name: polname oid: polrelid char: polcmd bool: polpermissive oid[]: polroles
        pg_node_tree: polqual polwithcheck""",
    "pg_publication": "oid: oid name: pubname oid: pubowner bool: puballtables pubinsert pubupdate pubdelete",
    "pg_publication_namespace": "oid: oid pnpubid pnnspid",
    "pg_publication_rel": "oid: oid prpubid prrelid pg_node_tree: prqual int2vector: prattrs",
    "pg_range": "oid: rngtypid rngsubtype rngmultitypid rngcollation",
    "pg_rewrite": "oid: oid name: rulename oid: ev_class char: ev_type ev_enabled",
    "pg_sequence": "oid: seqrelid seqtypid int8: seqstart seqincrement seqmax seqmin seqcache bool: seqcycle",
    "pg_sequences": _VIEW.format("sequence") + " int8: start_value min_value max_value increment_by last_value",
    "pg_statistic_ext": """oid: oid stxrelid name: stxname oid: stxnamespace stxowner int4: stxstattarget
        int2vector: stxkeys char[]: stxkind""",
    "pg_trigger": "oid: oid tgrelid tgparentid name: tgname char: tgenabled bool: tgisinternal oid: tgconstraint",
}
