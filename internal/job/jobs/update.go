package jobs

import "github.com/tidemark-io/tidemark/internal/meta/jobrecord"

// Edit is a user's change that is authorized, and not stored yet.
type Edit struct {
	// Audit, if not nil, logs the change.
	Audit func()
	// Store makes the change. It fails with a [jobrecord.Conflict] if what was read for it is no longer current.
	Store func() error
}

// Update carries out a user's change. prepare checks the caller's rights and reads the metadata. If a worker or another user changes
// that before the edit is stored, it is prepared again. So it neither undoes the other change, nor relies on outdated checks.
// The edit is audited once, before it is first stored.
func Update(prepare func() (Edit, error)) error {
	isAudited := false
	return jobrecord.RetryConflicts(func() error {
		edit, err := prepare()
		if err != nil {
			return err
		}
		if edit.Audit != nil && !isAudited {
			edit.Audit()
			isAudited = true
		}
		return edit.Store()
	})
}
