package cloudstore

// As sets client, which points to a variable of the provider's client type, and reports whether that is the store's provider. The
// types are the same as for [gocloud.dev/blob.Bucket.As]. The client knows nothing of the store's prefix, and is valid until [Store.Close].
func (s *Store) As(client any) bool { return s.bucket.As(client) }
