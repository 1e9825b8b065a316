// Package uploadsource tells an object store which local file an upload copies, so that a store on the same file system can link
// the file instead. The name travels in the context, through the wrappers of a store, and any store may ignore it.
package uploadsource

import "context"

type objectKey string

// With promises that an upload to key writes exactly the bytes of the file at an absolute path, and that nobody will change that
// file. It may be removed at any time.
func With(ctx context.Context, key, path string) context.Context {
	return context.WithValue(ctx, objectKey(key), path)
}

// Of returns the path that [With] was given for key, or "".
func Of(ctx context.Context, key string) string {
	path, _ := ctx.Value(objectKey(key)).(string)
	return path
}
