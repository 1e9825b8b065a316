package view

import (
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// setExpiry takes a [protocol.ViewSpec.KeepExpired]. Nil changes nothing.
func (d *definition) setExpiry(keeps *bool) {
	if keeps != nil {
		d.DropsExpired = !*keeps
		d.ChoseExpiry = true
	}
}

// logOf returns the only source of a view that could keep what it has made of expired rows, and nil for any other view.
func (ds *definitions) logOf(d *definition) *tablecatalog.Table {
	if len(d.Planned.Sources) != 1 {
		return nil
	}
	source, err := ds.o.Catalog.Table(d.Planned.Sources[0])
	if err != nil || !d.accumulates(source) {
		return nil
	}
	return source
}

// keepsExpired also holds while the log is missing, so that the view has the option when it gets another.
func (ds *definitions) keepsExpired(d *definition) bool {
	if d.DropsExpired || len(d.Planned.Sources) != 1 || !d.Planned.onlyReadsChanges() {
		return false
	}
	source, err := ds.o.Catalog.Table(d.Planned.Sources[0])
	return err != nil || d.accumulates(source)
}

// reliesOnKeeping reports whether a view must not lose the option as a side effect. Every view of an earlier release has it, so such a
// one counts only if its log has a retention.
func (ds *definitions) reliesOnKeeping(d *definition) bool {
	if !ds.keepsExpired(d) {
		return false
	}
	log := ds.logOf(d)
	expires := log != nil && (log.Options.RetentionMs > 0 || log.Options.RetentionBytes > 0)
	return d.ChoseExpiry || expires
}

// checkKeeps fails if a request asks to keep expired rows, and the planned view cannot.
func (ds *definitions) checkKeeps(d *definition, keeps *bool) error {
	if keeps == nil || !*keeps {
		return nil
	}
	log := ds.logOf(d)
	if log == nil {
		return invalid("only a view of one log with the plan add or append can keep what it has made of expired rows; this one has the plan %s, because %s",
			d.Planned.Kind, d.Planned.Reason)
	}
	if _, upstream, err := ds.lookUp(log.Name); err == nil && upstream.DropsExpired {
		return invalid("the view reads view %q, which is rebuilt when its own source loses rows; make that one keep them first, "+
			"with 'tidemark view alter %[1]s --keep-expired'", log.Name)
	}
	return nil
}

// settleExpiry completes the planned definition that an alteration gives a view. outlives says that the view has rows, or totals of
// rows, that its source has lost. It has them even if that source has since got a primary key.
func (ds *definitions) settleExpiry(name string, old, d *definition, body protocol.AlterView, outlives bool) error {
	if err := ds.checkKeeps(d, body.KeepExpired); err != nil {
		return err
	}
	d.DropsExpired = !ds.keepsExpired(d)
	isGuarded := outlives || ds.reliesOnKeeping(old) || (body.KeepExpired != nil && ds.keepsExpired(old))
	if d.DropsExpired && isGuarded && !body.AllowLoss {
		return tableservice.Errorf(tableservice.Precondition, "view %q keeps what it has made of rows that expire, and the new one would not; "+
			"to accept that, give --allow-loss to 'tidemark view alter'", name)
	}
	return nil
}

// inheritExpiry makes a view keep expired rows if the one whose name it takes does, unless its author has chosen. Either may be nil.
func (ds *definitions) inheritExpiry(name string, old, next *definition) error {
	switch {
	case old == nil, next == nil, next.ChoseExpiry, !ds.keepsExpired(old):
	case ds.logOf(next) != nil:
		next.DropsExpired = false
		next.ChoseExpiry = old.ChoseExpiry
	case ds.reliesOnKeeping(old):
		return tableservice.Errorf(tableservice.Precondition, "view %q keeps what it has made of rows that expire, and the new one would not; "+
			"create that one WITH (keep_expired = true) or false, or in dbt give the model the setting keep_expired", name)
	}
	return nil
}
