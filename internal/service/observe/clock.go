package observe

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// ClockState is what a node knows of its clock.
type ClockState struct {
	// MayExpire says that the node removes data by age.
	MayExpire bool
	// Lead, StoreLead and MetaLead are how far the clocks of the machine, the object store and the metadata are ahead of the agreed time.
	Lead, StoreLead, MetaLead time.Duration
}

// Clock registers the metrics of a node's clock. state is called at each scrape, and must not block.
func Clock(registry prometheus.Registerer, state func() ClockState) {
	f := factory{registry, "clock"}
	f.gaugeFunc("trusted", "1 while this node removes data by age, 0 while its clock differs from the others or is not checked yet.", func() float64 {
		if state().MayExpire {
			return 1
		}
		return 0
	})
	f.gaugeFunc("offset_seconds", "How far this machine's clock is ahead of the time of the object store and the other nodes; 0 within 30 s.",
		func() float64 { return state().Lead.Seconds() })
	f.gaugeFunc("store_offset_seconds", "How far the object store's clock is ahead of the time of most nodes; 0 within 30 s.",
		func() float64 { return state().StoreLead.Seconds() })
	f.gaugeFunc("metadata_offset_seconds", "How far the metadata's clock is ahead of this node's time; 0 within a minute.",
		func() float64 { return state().MetaLead.Seconds() })
}
