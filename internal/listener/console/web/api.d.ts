// The documents of /api/v1. Times are milliseconds since 1970, and -1 is an unknown offset, lag or node.
declare namespace API {
  interface Session {
    version: string; node: number; user: string; describe_cluster: boolean; kafka: string; flight: string; flight_tls: boolean; flight_login: boolean;
    /** The first three hold if there is any name with that right. */
    may: { create: boolean; read: boolean; write: boolean; alter_cluster: boolean };
  }
  interface Problem { severity: "error" | "warning"; text: string }
  interface Node { id: number; address: string; rack: string; state: string; leaders: number; replicas: number }
  interface Traffic { time: number; bytes_in: number; bytes_out: number; tablet_in: number; tablet_out: number; p50: number | null; p99: number | null }
  interface Lag { time: number; lag: number }
  interface Overview {
    cluster: string; started: number; now: number; disk: { free: number; total: number }; problems: Problem[]; nodes: Node[];
    tables: number; views: number;
    topics: number; partitions: number; offline: number; under_replicated: number; traffic: Traffic[]; lag: Lag[];
  }

  interface Topic {
    name: string; internal: boolean; partitions: number; replicas: number; offline: number; under_replicated: number;
    records: number; bytes: number; tiered_bytes: number;
  }
  interface Partition {
    partition: number; leader: number; replicas: number[]; in_sync: number[]; start: number; end: number; bytes: number; tiered_bytes: number;
  }
  interface SlowProducer { client_id: string; host: string; batch_bytes: number; advice: string }
  interface Flow { topic: string; client_id: string; traffic: string; zone: string; bytes_per_second: number; cost_per_month: number; remedy: string }
  interface Setting { name: string; value: string; source: "topic" | "server" | "default"; destructive: boolean }
  type Bytes = { data: string; hex?: boolean; size: number; truncated?: boolean; schema_id?: number; format?: string; error?: string } | null;
  interface KafkaRecord {
    partition: number; offset: number; timestamp: number; key: Bytes; value: Bytes; headers: { key: Bytes; value: Bytes }[]; header_count: number;
    /** It is absent for a committed record. `pending` is in an open transaction, or in one behind that. */
    transaction?: "aborted" | "pending";
  }
  interface Progress { records: number; bytes: number; total: number }
  /** `held` counts the offsets after `ends` that an open transaction hides, and `not_due` those that wait for their time of delivery. */
  interface SearchResult extends Progress {
    topic_id: string; rest: Record<string, { from: number; to: number }>; ends: Record<string, number>; held: number; not_due: number; warnings?: string[];
  }
  interface SearchEvent { record?: KafkaRecord; progress?: Progress; done?: SearchResult; error?: string }

  interface TableOptions {
    bucket_key?: string[]; partition_by?: string[]; primary_key?: string[]; retention_ms?: number; retention_bytes?: number;
    merge?: string; version_column?: string; aggregates?: Record<string, string>; row_ttl_ms?: number; row_ttl_column?: string;
    lake?: boolean; lake_freshness_ms?: number; log_retention_ms?: number;
  }
  interface Lake {
    owner: number; metadata_location?: string; committed_ms?: number; lag_rows: number; lag_ms: number; files: number; bytes: number;
    error?: string; catalog_error?: string; notes?: string[];
  }
  interface Column { name: string; type: string; nullable: boolean }
  interface Bucket {
    partition: string; bucket: number; leader: number; log_start?: number; high_watermark?: number;
    bytes?: number; live_bytes?: number; stored_bytes?: number;
  }
  /** `internal` marks a table that the server keeps for another one, such as the old table of a rebuild. */
  interface TableSummary { name: string; columns: number; buckets: number; options: TableOptions; created: number; internal: boolean }
  interface Table { id: number; name: string; options: TableOptions; schemas: Column[][]; buckets: Bucket[]; may: { read: boolean; delete: boolean } }
  /** What reads or fills a table or topic. */
  interface Dependent { kind: "ingestion" | "capture" | "view"; name: string }
  interface Rebuild {
    table_id: number; ingestion?: string; state: "running" | "done" | "stopped"; started_ms: number; done: number; total: number;
    reason?: string; findings?: string[]; notes?: string[]; old_table?: string; expires_ms?: number; left_out?: number;
  }
  interface RebuildCheck { columns: Column[]; options: TableOptions; rows: number; left_out: number; bytes: number; reason: string; findings: string[] | null; notes: string[] | null }
  interface Rows { columns: Column[]; rows: (string | null)[][]; from: number; start: number; end: number; more: boolean; warnings?: string[] }

  /** `more` says that rows were left out, and `shortened` that a value was cut to 1,000 bytes. With `command`, the one cell counts written rows. */
  interface Result { columns: Column[]; rows: (string | null)[][]; more: boolean; shortened: boolean; warnings?: string[]; command?: string }
  /** `removals` are what a statement drops, or of which it can delete or change all rows. `cancellable` says that its answer tells the outcome of a cancel. */
  interface Effect {
    writes: boolean; cancellable: boolean; removals: { command: string; name: string }[]; dependents: Dependent[];
    /** The further tables and views that CASCADE drops. */
    cascaded: string[];
  }

  interface IngestionPartition { partition: number; offset: number; end: number }
  interface Ingestion {
    topics?: string; members?: string[]; key_columns?: string[]; on_error: string; skippable?: boolean; replay?: { running: boolean; moved: number; kept: number; superseded?: number; skipped?: number };
    name: string; topic: string; table: string; errors_table: string; format?: string; node: number; state: "running" | "paused" | "failing" | "ended"; reason?: string;
    lag: number; records: number; errors: number; tombstones: number; missed: number; last_error?: string; partitions: IngestionPartition[];
    where?: string; exclude?: string[]; columns?: { name: string; path: string }[]; soft_deletes?: boolean; shared_keys?: boolean; skip_unmatched?: boolean; filtered?: number; warning?: string;
    skipped?: number; unmatched?: number; unresolved?: number;
    cut?: number; rest?: number; rest_paths?: { path: string; values: number }[];
    misfits?: { path: string; values: number; command: string }[];
  }

  interface Group { name: string; type: string; state: string; coordinator: number; members: number; topics: string[]; lag: number }
  interface Member { id: string; client: string; host: string; partitions: number; lag: number }
  /** `member` is empty unless `readers` is 1. In a share group, several members read a partition. */
  interface Position { topic: string; partition: number; committed: number; end: number; lag: number; member: string; readers: number }
  interface GroupDetail { group: Group; members: Member[]; partitions: Position[]; lag: Lag[]; now: number; may: { reset: boolean; delete: boolean } }
  /** `skips` and `repeats` are absent while a share group's coordinator runs release 0.11.0. */
  interface Move { partition: number; from: number; to: number; end: number; skips?: number; repeats?: number }
  interface Transaction { id: string; state: string; producer: number; epoch: number; partitions: string[]; age_ms: number; timeout_ms: number }
  /** The schema registry's documents. */
  interface Reference { name: string; subject: string; version: number }
  interface Schema { subject: string; version: number; id: number; guid: string; schemaType: "AVRO" | "PROTOBUF" | "JSON"; schema: string; references?: Reference[] }
  interface PlainView { name: string; written: string; sources: string[] | null }
  interface ViewPlan { kind: string; reason: string; scans: boolean; sources: string[]; key?: string[]; notes?: string[] }
  interface View { name: string; query: string; written?: string; plan: ViewPlan; state: string; reason?: string; node: number; lag?: number; round_ms?: number; next?: View }
  interface ViewVerification { rows: number; missing: number; extra: number; examples?: string[]; unchecked?: string; outdated?: string }
  interface CaptureProblem { text: string; sql?: string }
  interface CapturedTable {
    name: string; source: string; state: string; reason?: string; read_rows: number; estimated_rows: number; left_out?: string[];
    verification?: { done: boolean; repair?: boolean; rows: number; differing: number; examples?: string[] };
  }
  interface Capture {
    name: string; from: string; state: string; reason?: string; warnings?: string[]; slot: string; lsn?: string; committed_ms?: number;
    retained_bytes: number; captured: CapturedTable[]; publication: string; node: number;
    ca?: string; tables: string[]; exclude_tables?: string[]; exclude?: string[]; text?: string[]; copy_rate?: number;
  }
  interface MirroredTopic {
    name: string; state: string; copied: number; lag: number; catch_up_rate: number; partitions: { source_end: number; reason?: string }[];
  }
  interface Mirror { name: string; state: string; topics: string; servers: string[]; mirrored_topics: MirroredTopic[]; problems?: string[] }
  interface Token {
    name: string; write?: string[]; read?: string[]; webhook?: string; creator: string; created_ms: number; expires_ms?: number; invalid?: string; secret?: string;
    warning?: string; last_used_ms?: number; refusals?: { time_ms: number; reason: string }[];
  }
  interface User { name: string; mechanisms: string[]; super: boolean }
  interface ACL { principal: string; host: string; permission: string; operation: string; resource: string; name: string; pattern: string }

  interface Answers {
    "GET session": Session;
    "GET overview": Overview;
    "GET zone-traffic": { flows: Flow[]; complete: boolean };
    "GET topics": { topics: Topic[] };
    "GET topic": {
      id: string; topic: Topic; partitions: Partition[]; slow_producers: SlowProducer[];
      may: { read: boolean; write: boolean; configure: boolean; alter: boolean; delete: boolean };
    };
    "POST topic": { name: string; partitions: number };
    "POST topic/partitions": { name: string; partitions: number };
    "DELETE topic": { name: string };
    "GET topic/settings": { settings: Setting[] };
    "PATCH topic/settings": { settings: Setting[] };
    "GET topic/record": KafkaRecord;
    "POST topic/record": { partition: number; offset: number };
    "GET tables": { tables: TableSummary[] };
    "GET tables/counts": { counts: Record<string, number> };
    "GET table": Table;
    "DELETE table": { name: string };
    "GET table/dependents": { dependents: Dependent[] };
    "GET table/buckets": { buckets: Bucket[] };
    "GET table/lake": { lake: Lake };
    /** `owner` is empty unless the table is the old or the new one of that table's rebuild. */
    "GET table/rebuild": { rebuild?: Rebuild | null; owner: string; may: { start: boolean; cancel: boolean } };
    "POST table/rebuild": Rebuild;
    "POST table/rebuild/check": RebuildCheck;
    "DELETE table/rebuild": Rebuild;
    "POST ingestion/rebuild": Rebuild;
    "POST ingestion/rebuild/check": RebuildCheck;
    "GET table/rows": Rows;
    /** With `check=true`; otherwise the answer is the file. */
    "GET table/download": {};
    "POST sql": Result;
    "POST sql/check": Effect;
    "POST sql/cancel": { found: boolean };
    "GET subject/rights": { may: { write: boolean; configure: boolean; delete: boolean } };
    "GET ingestions": { ingestions: Ingestion[] };
    "GET ingestion": Ingestion & { may: { change: boolean; delete: boolean } };
    "POST ingestion": Ingestion;
    /** `columns` are those of the table that the first records would create, if they tell. */
    "POST ingestion/check": { columns?: Column[]; options?: TableOptions; topics?: string[] | null; warning: string };
    "POST ingestion/pause": Ingestion;
    "POST ingestion/resume": Ingestion;
    "POST ingestion/replay": Ingestion;
    "POST ingestion/accept": Ingestion;
    "PATCH ingestion": Ingestion;
    "DELETE ingestion": object;
    "GET groups": { groups: Group[] };
    "GET group": GroupDetail;
    "POST group/reset": { moves: Move[]; applied: boolean };
    "DELETE group": { name: string };
    "GET transactions": { transactions: Transaction[] };
    "GET access": { users: User[]; acls: ACL[]; may: { users: boolean; acls: boolean } };
    "POST user": { name: string };
    "PATCH user": { name: string };
    "DELETE user": { name: string };
    "POST acl": {};
    "DELETE acl": {};
    "GET tokens": { tokens: Token[] };
    "POST token": Token;
    "DELETE token": {};
    "GET captures": { captures: Capture[] };
    "GET capture": Capture;
    "POST capture": Capture;
    "POST capture/check": { problems?: CaptureProblem[]; warnings?: string[] };
    "POST capture/pause": Capture;
    "POST capture/resume": Capture;
    "POST capture/verify": Capture;
    "PATCH capture": Capture;
    "DELETE capture": { left?: CaptureProblem[] };
    "GET plain-views": { views: PlainView[]; read_by: Record<string, string[]> };
    "GET views": { views: View[] };
    "GET view": View & { may: { pause: boolean; change: boolean; verify: boolean; delete: boolean } };
    "POST view": View;
    "POST view/check": View;
    "POST view/pause": View;
    "POST view/resume": View;
    "POST view/verify": ViewVerification;
    "PATCH view": View;
    "DELETE view": {};
    "GET mirrors": { mirrors: Mirror[] };
  }
}
