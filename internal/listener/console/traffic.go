package console

import "github.com/tidemark-io/tidemark/internal/format/kafkaext/trafficapi"

// listZoneTraffic returns the records that cross between zones, of the topics that the caller may describe.
func (r *request) listZoneTraffic() (any, error) {
	all, err := trafficapi.Fetch(r.ctx, r.kafka)
	flows := []object{}
	for _, f := range all {
		if f.Topic == "" || r.mayDescribe(f.Topic) {
			flows = append(flows, object{
				"topic": f.Topic, "client_id": f.Client, "traffic": f.Kind, "zone": f.Zone, "remedy": f.Remedy,
				"bytes_per_second": f.BytesPerSecond, "cost_per_month": f.Monthly(trafficapi.ListPrice),
			})
		}
	}
	return object{"flows": flows, "complete": err == nil}, nil
}
