sources:
  - name: raw
    tables: [{name: items, config: {event_time: changed}}]
