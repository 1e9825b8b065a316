// Package registry keeps schemas, subjects and their settings in the metadata log. It knows neither HTTP nor rights.
//
// A change may touch several pairs, and the log swaps only one at a time. So a change takes two steps:
//
//  1. It swaps the pair schemas/commit for the list of its writes. This orders all changes of the cluster, and returns only once
//     the object store's catalog has it, if the store is in use.
//  2. It copies the writes to their own pairs, and sets schemas/applied to the number of the commit. Any node that finds this
//     undone does it, and no change is planned before.
//
// Readers see only the copies, so they never learn an id that a recovery from the store could forget. No pair is ever deleted:
// a node that is late with step 2 then fails its swaps, and a schema that is deleted for good leaves a digest under its id, which
// keeps the id from meaning anything else.
package registry
