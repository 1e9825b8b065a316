package mirrorapi

// The actions that a mirror asks of a source that is a Tidemark cluster. They name no mirror.
const (
	// ExportUsers returns [Response.Users], or nothing if their digest is [Request.KnownDigest]. It needs Alter on the cluster, and a
	// node that runs with export-users.
	ExportUsers Action = "export-users"
	// CountTables returns [Response.Tables].
	CountTables Action = "count-tables"
)

// Users are the SCRAM credentials of a cluster.
type Users struct {
	// Digest changes with any credential.
	Digest      string       `json:"digest"`
	Credentials []Credential `json:"credentials"`
}

// Credential is the salted hash of a password, as RFC 5802 stores it. Mechanism has the numbers of the Kafka protocol.
type Credential struct {
	User       string `json:"user"`
	Mechanism  int8   `json:"mechanism"`
	Iterations int    `json:"iterations"`
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}
