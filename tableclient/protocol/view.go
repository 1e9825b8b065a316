package protocol

// The kinds of [ViewPlan].
const (
	// PlanAdd adjusts stored totals by the changed rows.
	PlanAdd = "add"
	// PlanAppend runs the query on a log's new rows, and appends the result to a log.
	PlanAppend = "append"
	// PlanRecompute runs the query on the groups or keys that have changed.
	PlanRecompute = "recompute"
	// PlanFull runs the query on all rows.
	PlanFull = "full"
)

// The states of a [View].
const (
	// ViewFilling has not had all rows of its sources yet.
	ViewFilling = "filling"
	ViewRunning = "running"
	ViewPaused  = "paused"
	// ViewStopped cannot finish a round. It goes on by itself once the cause is gone.
	ViewStopped = "stopped"
	// ViewUnknown could not be checked, because its node or a source did not answer.
	ViewUnknown = "unknown"
)

// ViewSpec defines a view: a table that the server keeps equal to the result of a query.
type ViewSpec struct {
	Name  string `json:"name"`
	Query string `json:"query"`
	// PrimaryKey names columns of the result that tell its rows apart. By default the key follows from the query.
	PrimaryKey []string `json:"primary_key,omitempty"`
	// Buckets and Lake are the [Options] of the view's table.
	Buckets int32 `json:"buckets,omitempty"`
	Lake    bool  `json:"lake,omitempty"`
	// IntervalMs is the least time from the start of one round to that of the next. The default is 500.
	IntervalMs int64 `json:"interval_ms,omitempty"`
	// KeepExpired makes the view keep its rows and totals when its log loses old rows to retention or a trim, so that it then differs
	// from its query. It needs [PlanAdd] or [PlanAppend]. Nil means false, unless the view takes the place of one that has it.
	KeepExpired *bool `json:"keep_expired,omitempty"`
}

// ViewPlan says how a view's rounds work.
type ViewPlan struct {
	Kind   string `json:"kind"`
	Reason string `json:"reason"`
	// Scans is set if a round may read all rows of a source, however few have changed.
	Scans bool `json:"scans"`
	// Sources has the full names of the tables that the query reads.
	Sources []string `json:"sources"`
	// Key is the primary key of the view's table. A log has none.
	Key []string `json:"key,omitempty"`
	// Notes has a sentence for each consequence that is easy to miss.
	Notes []string `json:"notes,omitempty"`
}

// View is the definition and the state of a view.
type View struct {
	ViewSpec
	Plan    ViewPlan `json:"plan"`
	Creator string   `json:"creator,omitempty"`
	State   string   `json:"state,omitempty"`
	// Written is the query as a client of PostgreSQL sent it, if that differs from Query, which is in DuckDB's dialect.
	Written string `json:"written,omitempty"`
	// Reason says why the view is stopped or unknown. It may quote rows, so it needs the right to read the sources.
	Reason string `json:"reason,omitempty"`
	// Node runs the rounds, or is -1 if none can.
	Node int32 `json:"node"`
	// Lag counts the rows and changes of the sources that the view lacks. It is nil if that could not be measured.
	Lag *int64 `json:"lag,omitempty"`
	// Rounds counts the finished rounds. The last one ended at RoundMs, in ms since 1970.
	Rounds  int64 `json:"rounds"`
	RoundMs int64 `json:"round_ms,omitempty"`
	// At has a Selection.At for the view and each source, by name. At these offsets, the view equals its query. Lists leave it out.
	At map[string][]BucketOffset `json:"at,omitempty"`
	// Next is the view that is being built beside this one, and will replace it.
	Next *View `json:"next,omitempty"`
}

// ResumeView is the body of resume_view.
type ResumeView struct {
	Named
	// SkipLost goes on without the rows that a source has lost before the view could read them.
	SkipLost bool `json:"skip_lost,omitempty"`
}

// AlterView changes the fields of a [ViewSpec] that are set. Any but IntervalMs builds the view anew beside the old one, with the
// caller's rights, and then swaps them.
type AlterView struct {
	Named
	Query string `json:"query,omitempty"`
	// PrimaryKey stays as it is if it is nil, while an empty one restores the default.
	PrimaryKey []string `json:"primary_key,omitzero"`
	Buckets    int32    `json:"buckets,omitempty"`
	IntervalMs int64    `json:"interval_ms,omitempty"`
	// KeepExpired stays as it is if it is nil. To remove it needs AllowLoss.
	KeepExpired *bool `json:"keep_expired,omitempty"`
	// Rebuild builds the view anew even if nothing else is set.
	Rebuild bool `json:"rebuild,omitempty"`
	// AllowLoss does so although the view has rows or totals of rows that its source no longer has, or would lose KeepExpired.
	AllowLoss bool `json:"allow_loss,omitempty"`
	// DryRun returns the new plan in [View.Next], and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
}

// ViewVerification compares a view with its query, as of the last round.
type ViewVerification struct {
	// Rows counts those of the view. Missing counts the rows that only the query has, and Extra those that only the view has.
	Rows    int64 `json:"rows"`
	Missing int64 `json:"missing"`
	Extra   int64 `json:"extra"`
	// Examples shows the first of those, unless Unchecked is set.
	Examples []string `json:"examples,omitempty"`
	// Unchecked, unless empty, says why rows may differ although the view is right.
	Unchecked string `json:"unchecked,omitempty"`
	// Outdated, unless empty, says why the view lacks changes that its sources have had since that round, and is not catching up.
	Outdated string `json:"outdated,omitempty"`
}
