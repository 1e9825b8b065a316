package protocol

// CheckRemoval is the body of check_removal.
type CheckRemoval struct {
	Named
	// Action is drop_table, which is the default, drop_partition or purge_table.
	Action string `json:"action,omitempty"`
}

// Removal is the result of check_removal.
type Removal struct {
	// Tables names the old and unfinished tables of rebuilds that the action would drop too.
	Tables []string `json:"tables,omitempty"`
}
