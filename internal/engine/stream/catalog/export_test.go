package catalog

// IsDeepDelete reports whether the object was marked for deep deletion.
func (a Attributes) IsDeepDelete() bool { return a&deepDelete != 0 }
