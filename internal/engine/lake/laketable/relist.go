package laketable

import (
	"context"
	"slices"
	"strings"
)

// This file has what a repair needs to replace lost manifests without giving up anything that can still be read.

// HasLostManifests reports whether the list or a manifest of the current snapshot is missing or damaged. It reads them all, one at a
// time. It is false if the store fails, or the metadata file cannot be read.
func HasLostManifests(ctx context.Context, storage Storage, pointer string) bool {
	m, err := readMetadataFile(ctx, storage, pointer)
	if err != nil {
		return false
	}
	err = visitEntries(ctx, storage, m.current(), func(*entry) {})
	return err != nil && !IsStoreFailure(err)
}

func visitEntries(ctx context.Context, storage Storage, s snapshot, visit func(*entry)) error {
	listed, err := readList(ctx, storage, nameOf(s.ManifestList))
	if err != nil {
		return err
	}
	for _, file := range listed {
		m, err := readManifest(ctx, storage, file)
		if err != nil {
			return err
		}
		for _, e := range m.entries {
			visit(e)
		}
	}
	return nil
}

// LacksOnlyManifests reports whether the current snapshot has findings, and all are manifests or their list.
func (s *Survey) LacksOnlyManifests() bool {
	isOther := func(f Finding) bool {
		return f.Current && !strings.HasSuffix(f.Key, manifestSuffix) && !strings.HasSuffix(f.Key, listSuffix)
	}
	return !s.CurrentIsSound() && !slices.ContainsFunc(s.Findings, isOther)
}

// keptHistory is the snapshots that outlast a repair.
type keptHistory struct {
	snapshots []snapshot
	files     map[string]bool // of the last of them
}

// KeepHistory makes [Survey.Emptied] keep the snapshots up to the newest whose manifests can be read. Call it before
// [Survey.Salvage], if the survey [Survey.LacksOnlyManifests]. Its error is one of the store.
func (s *Survey) KeepHistory(ctx context.Context) error {
	for i, snapshot := range slices.Backward(s.metadata.Snapshots) {
		if s.listsUnsoundManifest(ctx, snapshot) {
			continue
		}
		files := map[string]bool{}
		err := visitEntries(ctx, s.storage, snapshot, func(e *entry) { files[e.name] = true })
		if IsStoreFailure(err) {
			return err
		}
		if err == nil {
			s.history = &keptHistory{snapshots: s.metadata.Snapshots[:i+1], files: files}
			break
		}
	}
	return nil
}

// listsUnsoundManifest saves decoding the other manifests of each snapshot that has a lost one.
func (s *Survey) listsUnsoundManifest(ctx context.Context, snapshot snapshot) bool {
	listed, _ := readList(ctx, s.storage, nameOf(snapshot.ManifestList)) // the caller meets the error again
	for _, file := range listed {
		if !s.sound[nameOf(file.FilePath())] {
			return true
		}
	}
	return false
}

// allows reports whether the next snapshot may list a file. [Sweeper] deletes one that the first snapshot from its version on lacks.
func (h *keptHistory) allows(name string) bool {
	if h == nil {
		return true
	}
	version, _ := writtenFor(name)
	return h.files[name] || version > h.snapshots[len(h.snapshots)-1].SequenceNumber
}
