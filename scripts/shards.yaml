# The shards of `make verify` and `make nightly`. Every test must be in one, which `make test` checks. A shard should take at most
# 15 minutes on two cores. Its name begins with its subject, since SHARDS=capture also runs the shards capture-*.
#
# A shard has
#   about    what it tests
#   needs    conditions from the list below, without which it is skipped
#   peers    what `interop/setup.sh peers NAME` installs for it, beyond the usual clients
#   steps    which run one after another
#
# A step is one `go test` in one module, or else a shell command. It has
#   tests    directories, trees (DIR/...) or files; after any of them, :WORD selects the tests with that word in their name
#   except   tests to leave out, in the same form
#   race     true to use the race detector
#   flags    for `go test`, as shell words
#   command  in place of the four above
#   env      variables, as shell assignments; TEST_SEED and TEST_WHOLE=1 are already set
#   nightly  further assignments for `make nightly`

needs:
  micromamba:
    check: command -v micromamba >/dev/null
    reason: it installs its peers with micromamba, which is missing
  namespaces:
    check: unshare --net --pid --mount --fork true
    reason: it needs root, to make namespaces
  loop-device:
    check: |
      dir=$(mktemp -d)
      trap 'rm -rf --one-file-system "$dir"' EXIT
      mkdir "$dir/mount"
      mkfs.ext4 -q "$dir/image" 16M >/dev/null
      mount -o loop "$dir/image" "$dir/mount"
      umount "$dir/mount"
    reason: it needs root, mkfs.ext4 and a loop device
  disk-space:
    check: |
      dir=${TMPDIR:-/tmp}
      [[ $(stat -f -c %T "$dir") != tmpfs && $(df --output=avail -B1G "$dir" | tail -1) -gt 4 ]]
    reason: it needs 4 GiB of free space in TMPDIR, on a disk
  sample-databases:
    check: interop/setup.sh peers samples
    reason: Pagila, AdventureWorks and Lemmy could not be downloaded from GitHub, and CAPTURE_SAMPLES is not set

# What .ci/run takes from the shards.
ci:
  steps:
    - tests:
        - interop/compat
        - interop/clients:TestConfluentKafka # Kafka's protocol
        - interop/clients:ConfluentSerialisers # the schema registry
        - interop/clients/pyarrow_test.go # Flight
        - interop/flights:FlightSQLThroughADBC
        - interop/flights/postgres_test.go
        - interop/page:RealSendersFillTables # HTTP
        - interop/lake:EnginesLogIn # the Iceberg catalog
        - interop/capture:IsCopiedAndThenFollows
        - interop/cluster:AKilledNodeIsReplaced
        - interop/cluster/python_test.go
      except: [interop/compat/dbt_test.go]
      env: COMPAT_RELEASES=none

shards:
  - name: sweeps-packages
    about: the tests of make test with every case of their sweeps, except those of the next shard and the orders
    steps:
      - tests: [./...]
        except: [internal/node/..., cmd/..., internal/testing/integration, "tablet:EveryOrder", "internal/engine/kvtablet:EveryOrder", "objstore/dir:EveryOrder"]
        flags: -p 4 -parallel 4
        nightly: &long-sweeps >-
          RAPID_CHECKS=5000 LOG_FAULT_RUNS=5000 LOG_COMPACTION_RUNS=5000 MIRROR_SEEDS=100 TIDEMARK_MOVE_ROUNDS=48
          TIDEMARK_TEST_KILLS=50 TIDEMARK_TEST_TAKEOVERS=20 TIDEMARK_TEST_LIVES=12

  - name: sweeps-nodes
    about: the same for whole nodes and the commands
    steps:
      - tests: [internal/node/..., cmd/..., internal/testing/integration]
        except:
          - internal/node/ext4_test.go
          - internal/testing/integration/age_test.go
          - internal/testing/integration/orders_test.go
          - cmd/tidemark/command/restore_model_test.go
        flags: -p 4 -parallel 4
        nightly: *long-sweeps

  - name: restore
    about: the procedures of recovery and import under running clients, on one node and on three
    steps:
      - tests: [cmd/tidemark/command/restore_model_test.go]
        flags: -parallel 3

  # With one processor, a schedule takes half the time, and its goroutines run in a more repeatable order.
  # A schedule takes up to 13 ms, so a shard has room for about 70,000.
  - name: orders-bucket-takeovers
    about: every order of requests with up to two faults, for contenders and a writer that retries, with the catalog in the bucket
    steps:
      - tests: &takeovers ["tablet:EveryOrderOfTwoContenders", "tablet:EveryOrderOfATakeoverFromAWriter"]
        <<: &in-bucket {flags: "-cpu 1 -skip '/(shared_metadata_log|two_stores)'", env: GOGC=400}

  - name: orders-bucket-maintenance
    about: the same for uploads, trims, compactions and garbage collection
    steps:
      - tests: ["tablet:DuringMaintenance"]
        <<: *in-bucket

  - name: orders-bucket-others
    about: the same for the other scenes
    steps:
      - tests: ["tablet:EveryOrder"]
        except: &not-others ["tablet:EveryOrderOfTwoContenders", "tablet:EveryOrderOfATakeoverFromAWriter", "tablet:DuringMaintenance", "tablet:WALsStart", "tablet:AReaderBeside"]
        <<: *in-bucket

  - name: orders-shared-takeovers
    about: the scenes of contenders and a writer that retries, with a shared metadata log
    steps:
      - tests: *takeovers
        <<: &shared-log {flags: "-cpu 1 -skip '/(catalog_in_the_bucket|two_stores)'", env: GOGC=400}

  - name: orders-shared-maintenance
    about: the scenes of maintenance, with a shared metadata log
    steps:
      - tests: ["tablet:DuringMaintenance"]
        <<: *shared-log

  - name: orders-shared-others
    about: the other scenes, with a shared metadata log
    steps:
      - tests: ["tablet:EveryOrder"]
        except: *not-others
        <<: *shared-log

  - name: orders-two-stores-takeovers
    about: the scenes of contenders and a writer that retries, with the WAL in a store whose listings have no order
    steps:
      - tests: *takeovers
        <<: &two-stores {flags: "-cpu 1 -skip '/(catalog_in_the_bucket|shared_metadata_log)'", env: GOGC=400}

  - name: orders-two-stores-others
    about: the other scenes with two stores
    steps:
      - tests: ["tablet:EveryOrder"]
        except:
          - tablet:EveryOrderOfTwoContenders
          - tablet:EveryOrderOfATakeoverFromAWriter
          - tablet:DuringMaintenance
          - tablet:EveryOrderOfAttaching
          - tablet:EveryOrderOfDetaching
          - tablet:EveryOrderOfAFullWALStore
        <<: *two-stores
      - tests: ["tablet:DuringMaintenance", "tablet:EveryOrderOfAttaching", "tablet:EveryOrderOfDetaching"]
        <<: *two-stores
        env: GOGC=400 TEST_FAULTS=1
        nightly: TEST_FAULTS=2

  - name: orders-shared-two-stores
    about: the scenes with a shared metadata log and two stores, as a cluster with a WAL store runs
    steps:
      - tests: ["tablet:EveryOrder"]
        except: ["tablet:WALsStart"]
        flags: -cpu 1 -skip '/^(catalog_in_the_bucket|shared_metadata_log|two_stores)$'
        env: GOGC=400 TEST_FAULTS=1
        nightly: TEST_FAULTS=2

  - name: orders-journal
    about: every order of the calls of the file system with up to two faults, for the journal of a directory and its seal
    steps:
      - tests: [objstore/dir/orders_test.go]
        flags: -cpu 1
        env: GOGC=400

  - name: orders-full-wal
    about: the scenes of a full WAL store, and of a reader beside two contenders
    steps:
      - tests: ["tablet:EveryOrderOfAFullWALStore", "tablet:AReaderBeside"]
        flags: -cpu 1 -skip '/shared_metadata_log'
        env: GOGC=400

  - name: orders-nodes-leaders
    about: every single fault in the scenes of whole nodes whose leaders change, and at night every pair
    steps:
      - tests:
          - internal/testing/integration/orders_test.go:Election
          - internal/testing/integration/orders_test.go:Failover
          - internal/testing/integration/orders_test.go:Leader
        except: ["internal/testing/integration:OrderOfAMirror"]
        nightly: TEST_FAULTS=2

  - name: orders-nodes-others
    about: the same for the other scenes with disk topics
    steps:
      - tests: [internal/testing/integration/orders_test.go]
        except:
          - internal/testing/integration/orders_test.go:Election
          - internal/testing/integration/orders_test.go:Failover
          - internal/testing/integration/orders_test.go:Leader
          - internal/testing/integration:OrderOfAMirror
        nightly: TEST_FAULTS=2

  - name: orders-mirrors
    about: every single fault in the scenes of a mirror
    steps:
      - tests: ["internal/testing/integration:OrderOfAMirror"]

  - name: orders-history
    about: the scenes of a store that remembers deleted objects, in which the WAL's start moves
    steps:
      - tests: ["tablet:WhileTheWALsStartMoves"]
        flags: -cpu 1
        env: GOGC=400
      - tests: ["tablet:AfterTheWALsStartHasMoved"]
        flags: -cpu 1
        env: GOGC=400 TEST_FAULTS=1
        nightly: TEST_FAULTS=2

  - name: orders-model
    about: the model of the protocol in Spin, and every order of a primary-key bucket's snapshot and download
    peers: [spin]
    steps:
      - command: internal/testing/orders/model/check.sh
      - tests: ["internal/engine/kvtablet:EveryOrder"]
        flags: -cpu 1

  - name: planted-replicas
    about: that the tests notice mistakes which are planted in replication and transactions
    steps:
      - command: go run ./internal/testing/planted replicas/

  - name: planted-store
    about: that the tests notice mistakes which are planted in the protocol of the object store
    steps:
      - command: go run ./internal/testing/planted store/

  - name: planted-restore
    about: that the tests notice mistakes which are planted in what follows a restore
    steps:
      - command: go run ./internal/testing/planted restore/

  - name: planted-sql
    about: that the tests notice mistakes which are planted in the commit of INSERT and COPY
    steps:
      - command: go run ./internal/testing/planted sql/

  - name: race-packages
    about: the race detector on the packages that the next three shards leave
    steps:
      - tests: [./...]
        except:
          - internal/node/...
          - cmd/...
          - internal/testing/integration
          - internal/testing/house # which only reads the repository
          - internal/engine/kvtablet
          - internal/engine/lake/...
          - internal/engine/logtablet/...
          - internal/job/lake/...
          - internal/job/rebuild
          - internal/service/table/...
          - kafkalog/...
          - objstore/...
          - internal/engine/partition/...
          - internal/engine/stream/...
          - tablet/...
        <<: &race {race: true, flags: -p 3 -count $RUNS, env: TEST_WHOLE= RAPID_CHECKS=30 RUNS=1, nightly: TEST_WHOLE=1 RAPID_CHECKS=100 RUNS=3}

  - name: race-tables
    about: the race detector on the packages of tables and lakes
    steps:
      - tests: [internal/engine/kvtablet, internal/engine/lake/..., internal/engine/logtablet/..., internal/job/lake/..., internal/job/rebuild, internal/service/table/...]
        <<: *race

  - name: race-storage
    about: the race detector on the logs, the stream engine and the object stores
    steps:
      - tests: [kafkalog/..., objstore/..., internal/engine/partition/..., internal/engine/stream/..., tablet/...]
        <<: *race

  - name: race-nodes
    about: the race detector on whole nodes and the commands
    steps:
      - tests: [internal/node/..., cmd/..., internal/testing/integration]
        except: [internal/node/ext4_test.go, internal/testing/integration/age_test.go, internal/testing/integration/orders_test.go]
        <<: *race

  - name: age
    about: that a node with 1,095 daily partitions and 10,000 snapshots behind it costs what a young one does, and so does a view
    steps:
      - tests: [internal/testing/integration/age_test.go]
      - tests: [interop/flights/age_test.go]

  - name: fuzz
    about: every fuzz target with new inputs
    steps:
      - command: scripts/fuzz.sh $FUZZTIME
        env: FUZZTIME=5000x # a count, since Go can report the end of a time limit as a failure
        nightly: FUZZTIME=2m

  - name: durability-kills
    about: simulated power cuts, kill -9 under real clients, a full disk and other faults of the machine
    steps:
      - tests: ["internal/node:PowerCutsUnderLoad"]
        env: NODE_POWER_CUTS=100
        nightly: NODE_POWER_CUTS=10000
      - tests: [interop/crash]
        except: ["interop/crash:AWALStoreThatFails"]
        env: INTEROP_CRASH_ROUNDS=20
        nightly: INTEROP_CRASH_ROUNDS=1000 INTEROP_GROUP_KILLS=10
      - tests: [interop/faults]

  - name: durability-wal-store
    about: a node under load whose WAL store is removed, filled or made read-only
    steps:
      - tests: ["interop/crash:AWALStoreThatFails"]
        nightly: INTEROP_WAL_ROUNDS=24

  - name: durability-disk
    about: power cuts of a real ext4, and a start with 128 GiB of records
    needs: [loop-device, disk-space]
    steps:
      - tests: [internal/node/ext4_test.go, internal/node/fullsize_test.go]
        env: NODE_SEGMENT_BYTES=67108864

  - name: kafka-clients
    about: stock clients, old and new, with groups, transactions and share groups, also on object topics
    needs: [micromamba]
    peers: [older]
    steps:
      - tests: [interop/clients, interop/share]
        except: [interop/clients/connect_test.go, interop/clients/typed_test.go]
        nightly: INTEROP_RESTARTS=10 INTEROP_RESTART_EVERY=30s
      - tests:
          - interop/clients/suite_test.go
          - interop/clients/connect_test.go
          - interop/clients:KafkaStreamsCounts
          - interop/clients:AnsweredCommits
        env: INTEROP_STORAGE=object

  - name: kafka-answers
    about: requests, tools and files beside Apache Kafka, and other administration tools
    needs: [micromamba]
    peers: [admintools]
    steps:
      - tests: [interop/answers, interop/diskformat, interop/heavy/admintools_test.go]
      - tests: [interop/answers, interop/share/recording_test.go]
        env: INTEROP_SERVER=kafka

  - name: mirror
    about: a group and a Flink job move from Apache Kafka
    peers: [flink]
    steps:
      - tests: [interop/mirror, interop/heavy/flink_test.go]

  - name: security
    about: logins, ACLs and quotas with real clients
    steps:
      - tests: [interop/security, interop/cluster/sql_test.go]

  - name: store
    about: the stream engine on a real S3 server, with processes that are killed and overtaken
    peers: [seaweedfs]
    steps:
      - tests: [interop/s3]
        env: INTEROP_SEAWEEDFS=pinned
        nightly: TIDEMARK_TEST_KILLS=50 TIDEMARK_TEST_LIVES=12
      - tests: [interop/twoprocess]
        nightly: TIDEMARK_TEST_TAKEOVERS=20

  - name: store-minio
    about: the tests of a store, a cluster's ledger and a recovery on a second S3 server
    needs: [micromamba]
    peers: [minio]
    steps:
      - tests: [interop/s3]
        env: INTEROP_S3=minio
      - tests: [interop/twoprocess]
        env: INTEROP_S3=minio
      - tests: ["interop/cluster:TestKillsLoseNothingAcknowledged", "interop/cluster:TheNodeIsGoneTheBucketIsNot"]
        env: INTEROP_S3=minio

  - name: library
    about: the package tablet from another module
    steps:
      - tests: [interop/library]

  - name: cluster-faults
    about: three nodes through kills, pauses, network cuts, bad disks and outages
    steps:
      - tests:
          - interop/cluster/faults_test.go
          - interop/cluster/failover_test.go
          - interop/cluster/outage_test.go
          - interop/cluster/unfenced_test.go
        env: INTEROP_OUTAGE=40s
        nightly: INTEROP_OUTAGE=6m

  - name: cluster-restarts
    about: transactions of Java and librdkafka on a compacted topic through twenty restarts and kills, after which the replicas are equal
    steps:
      - tests: [interop/cluster/restarts_test.go]
        nightly: INTEROP_RESTARTS=40

  - name: cluster-partitions
    about: kills, pauses and network cuts with 300 keyed partitions
    steps:
      - tests: ["interop/cluster/faults_test.go:LoseNothing"]
        flags: -parallel 1
        env: INTEROP_KEYED_PARTITIONS=300

  - name: cluster-network-nodes
    about: the ledger while the packets of one node are dropped
    needs: [namespaces]
    steps:
      - tests: ["interop/cluster/network_test.go:Rejoins"]

  - name: cluster-network-links
    about: the ledger while the packets of one link or of all links are dropped
    needs: [namespaces]
    steps:
      - tests: ["interop/cluster/network_test.go:Link"]

  - name: cluster-network-racks
    about: the ledger on seven nodes in three racks, while a rack is lost and while two racks cannot reach each other
    needs: [namespaces]
    steps:
      - tests: [interop/cluster/racks_test.go]

  - name: cluster-reads
    about: that reads are linearizable on every node, also from the cache of results
    steps:
      - tests: [interop/cluster/reads_test.go]
        flags: -parallel 1 -count $RUNS
        env: RUNS=1
        nightly: RUNS=4

  - name: cluster-tables
    about: ingestions, rebuilds, lakes and the Python package while nodes fail
    steps:
      - tests:
          - interop/cluster/ingest_test.go
          - interop/cluster/rebuild_test.go
          - interop/cluster/lake_test.go
          - interop/cluster/python_test.go
          - interop/cluster/pythonhang_test.go

  - name: cluster-topics
    about: replicas, reassignments, zones, and nodes without disks
    steps:
      - tests:
          - interop/cluster/operation_test.go
          - interop/cluster/franzgo_test.go
          - interop/cluster/zones_test.go
          - interop/cluster/move_test.go
      - tests: [interop/cluster/zonebytes_test.go, interop/cluster/zonefaults_test.go]
        flags: -parallel 1
      - tests: [interop/cluster/diskless_test.go]
        flags: -count $RUNS
        env: RUNS=1
        nightly: RUNS=10 INTEROP_WIPES=15

  - name: cluster-etcd
    about: the embedded and an outside etcd, and the manual's way to production
    steps:
      - tests:
          - interop/etcd
          - interop/cluster/embedded_test.go
          - interop/cluster/initialized_test.go
          - interop/cluster/production_test.go

  - name: cluster-recovery
    about: recovery from the store after the loss of etcd and disks
    steps:
      - tests:
          - interop/cluster/bucketrecovery_test.go
          - interop/cluster/etcdloss_test.go
          - interop/cluster/rebuildrecovery_test.go
          - interop/cluster/registry_test.go

  - name: tables-clients
    about: the Python package, filters, and tables after kills
    steps:
      - tests:
          - interop/flights/flights_test.go
          - interop/flights/filters_test.go
          - interop/flights/rowfiles_test.go
          - interop/flights/python_test.go
        except: ["interop/flights:ViewsThrough"]

  - name: tables-newest-python
    about: the Python package and the SQL workers on Python 3.15, which the image ships
    needs: [micromamba]
    peers: [python]
    steps:
      - tests: [interop/flights/newestpython_test.go]

  - name: tables-model
    about: tables against their model while they are altered, rebuilt and killed
    steps:
      - tests: [interop/lake/model_test.go]
        nightly: MODEL_SEEDS=$TEST_SEED:$((TEST_SEED + 30))

  - name: lake
    about: PyIceberg, DuckDB, Polars, ClickHouse and Spark read lakes; purges erase
    needs: [micromamba]
    peers: [spark]
    steps:
      - tests: [interop/lake, interop/heavy/iceberg_test.go]
        except: [interop/lake/model_test.go, interop/lake/json_test.go]
        nightly: LAKE_SEEDS=$TEST_SEED:$((TEST_SEED + 300))

  - name: ingest-formats
    about: Avro, Protobuf and JSON of changing shapes
    steps:
      - tests: [interop/clients/typed_test.go, interop/lake/json_test.go]
        nightly: INTEROP_VERSION_SEEDS=100 JSON_SEEDS=50

  - name: ingest-debezium
    about: Debezium on PostgreSQL, MySQL and MongoDB
    needs: [micromamba]
    peers: [debezium]
    steps:
      - tests: [interop/heavy/debezium_test.go]

  - name: capture-basics
    about: a capture of Debian's PostgreSQL is copied, follows it, and shows whole transactions
    steps:
      - tests: [interop/capture/capture_test.go]
        except: ["interop/capture:ARealPostgreSQL"]
        flags: -parallel 3

  - name: capture-oldest
    about: migrations, kills and restores on the oldest supported PostgreSQL
    needs: [micromamba]
    peers: [capture]
    steps:
      - tests: ["interop/capture:OnTheOldest"]
        flags: -parallel 3
        nightly: CAPTURE_ROUNDS=8

  - name: capture-newest
    about: the same on the newest PostgreSQL, with extensions
    needs: [micromamba]
    peers: [capture]
    steps:
      - tests: ["interop/capture:OnTheNewest"]
        flags: -parallel 3
        nightly: CAPTURE_ROUNDS=8

  - name: capture-applications
    about: the databases of Synapse and Wagtail
    needs: [micromamba]
    peers: [capture]
    steps:
      - tests: ["interop/capture:OfApplications"]

  - name: capture-samples
    about: Pagila, AdventureWorks and Lemmy's migrations
    needs: [micromamba, sample-databases]
    peers: [capture]
    steps:
      - tests: ["interop/capture:OfSampleDatabases"]

  - name: sql-workers
    about: the SQL workers, and generated statements beside DuckDB
    steps:
      - tests:
          - interop/flights/sql_test.go
          - interop/flights/sql_linux_test.go
          - interop/flights/sqldifferential_test.go
          - interop/flights/postgres_test.go
          - interop/cluster/sqlproof_test.go
        nightly: &more-statements SQL_SEEDS=$TEST_SEED:$((TEST_SEED + 100)) TPCH_SCALE=0.1

  - name: sql-postgres-writes
    about: INSERT, COPY, UPDATE, DELETE, MERGE and declared rules beside a real PostgreSQL
    steps:
      - tests:
          - interop/capture:InsertAndCopyStore
          - interop/capture:UpdateDeleteAndMergeChange
          - interop/capture:DeclaredTypesAndRulesHold
          - interop/capture:ViewsLakesAndChangelogsFollow
        nightly: *more-statements

  - name: sql-postgres-queries
    about: types, clients' statements and generated queries beside a real PostgreSQL
    steps:
      - tests: ["interop/capture:ARealPostgreSQL"]
        except:
          - interop/capture:InsertAndCopyStore
          - interop/capture:UpdateDeleteAndMergeChange
          - interop/capture:DeclaredTypesAndRulesHold
          - interop/capture:ViewsLakesAndChangelogsFollow
          - interop/capture:EachFunctionOf
        nightly: *more-statements

  - name: sql-functions
    about: each function, operator and cast in a real PostgreSQL's catalog
    steps:
      - tests: ["interop/capture:EachFunctionOf"]

  - name: sql-duckdb
    about: TPC-DS and more generated statements, on the oldest and the newest DuckDB
    needs: [micromamba]
    peers: [duckdb, postgres]
    steps:
      - tests: [interop/heavy/duckdb_test.go]
        except: ["interop/heavy:ViewsOfTPCDS"]
        nightly: SQL_COUNT=1000

  - name: sql-clients
    about: JDBC, ODBC, Superset, ORMs and other clients of PostgreSQL and Flight SQL, and their transactions beside PostgreSQL
    needs: [micromamba]
    peers: [jdbc, postgres, spark, superset]
    steps:
      - tests: [interop/heavy/jdbc_test.go, interop/heavy/postgres_test.go]

  - name: sql-loaders
    about: pg_dump, dlt, Sling and ADBC load the same rows as into a real PostgreSQL, also if they are cut off
    needs: [micromamba]
    peers: [loaders]
    steps:
      - tests: [interop/heavy/loaders_test.go]
        except: ["interop/heavy:SQLMesh"]

  - name: sql-frameworks
    about: SQLMesh, Meltano, SQLAlchemy and Django change the same rows as in a real PostgreSQL
    peers: [frameworks]
    steps:
      - tests: ["interop/heavy:SQLMesh"]

  - name: sql-counters
    about: counters and unique keys on three nodes through kills, beside Flight writers and rebuilds
    steps:
      - tests: [interop/cluster/counters_test.go]
        flags: -count $RUNS
        env: RUNS=1
        nightly: RUNS=4

  - name: sql-statements
    about: hundreds of statements on logs with lakes and views, beside open writers, through kills and recoveries of three nodes with S3
    steps:
      - tests: [interop/cluster/statements_test.go]
        flags: -count $RUNS
        env: RUNS=1
        nightly: RUNS=3

  - name: sql-dbt-adapter
    about: plain views, the adapter for dbt, and its tutorial
    needs: [micromamba]
    peers: [dbt]
    steps:
      - tests: [interop/flights/plainview_test.go, interop/cluster/plainview_test.go, interop/manual/dbt_test.go]

  - name: sql-dbt-incremental
    about: dbt's incremental models, and runs that are cut off at each statement beside PostgreSQL
    needs: [micromamba]
    peers: [dbt]
    steps:
      - tests: [interop/manual/dbt_incremental_test.go]

  - name: sql-dbt-snapshots
    about: dbt's snapshots and microbatches beside PostgreSQL, and snapshots that are cut off at each statement
    needs: [micromamba]
    peers: [dbt]
    steps:
      - tests: [interop/manual/dbt_snapshots_test.go]

  - name: views-plans
    about: every plan of a view beside DuckDB, changes of its sources, and rights
    steps:
      - tests: [interop/flights/view_test.go, "interop/flights:ViewsThrough"]

  - name: views-faults
    about: views through kills of three nodes and a recovery, and over captures and Nexmark
    steps:
      - tests: [interop/cluster/view_test.go, interop/capture/view_test.go]
        nightly: VIEW_STEPS=12

  - name: views-expiry
    about: views of logs whose rows expire on a simulated clock, with statements and power cuts
    steps:
      - tests: [interop/views]
        nightly: VIEW_STEPS=12

  - name: views-tpcds
    about: the queries of TPC-DS as views, on the oldest and the newest DuckDB
    peers: [duckdb]
    steps:
      - tests: ["interop/heavy:ViewsOfTPCDS"]

  - name: http
    about: real senders, the OpenTelemetry Collector, and requests generated from the OpenAPI description
    peers: [collector, schemathesis]
    steps:
      - tests: [interop/page/http_test.go, interop/heavy/collector_test.go, interop/heavy/openapi_test.go]

  - name: console
    about: the console in a browser, of one node, and of three with TLS behind a proxy with a path prefix
    steps:
      - tests: [interop/page]
        except: [interop/page/http_test.go]

  - name: manual
    about: the README and the manual's examples
    steps:
      - tests: [interop/manual, interop/docsteps]
        except: [interop/manual/dbt_test.go, interop/manual/dbt_incremental_test.go, interop/manual/dbt_snapshots_test.go]

  - name: soak-node
    about: memory, metadata and the store level off under constant writes
    steps:
      - tests: [interop/soak]
        nightly: MEMORY_ROUNDS=10

  - name: soak-cluster
    about: three nodes with S3, Java's clients, ingestions, lakes, views and statements keep their rows and levels through many retentions and kills
    steps:
      - tests: [interop/cluster/soak_test.go]
        nightly: SOAK_ROUNDS=400

  - name: compat-data
    about: the last release is built and run, and at night every release
    steps:
      - tests: [interop/compat]
        except: [interop/compat/dbt_test.go, interop/compat/python_test.go]
        flags: -parallel 4
        nightly: COMPAT_RELEASES=all

  - name: compat-python
    about: the last release's Python package passes its own tests against this server, and at night every release's
    steps:
      - tests: [interop/compat/python_test.go]
        flags: -parallel 4
        nightly: COMPAT_RELEASES=all

  - name: compat-dbt
    about: the last release's adapter for dbt, and the models that it has built
    needs: [micromamba]
    peers: [dbt]
    steps:
      - tests: [interop/compat/dbt_test.go]

  - name: compat-upgrade
    about: rolling upgrades of three nodes under load, which raise the metadata level
    steps:
      - tests: [interop/cluster/upgrade_test.go]
        flags: -parallel 1

  - name: compat-partitions
    about: a rolling upgrade with 300 keyed partitions
    steps:
      - tests: [interop/cluster/upgrade_test.go]
        except: ["interop/cluster:StayInTheirZoneDuring"]
        flags: -parallel 1 -skip /outside
        env: INTEROP_KEYED_PARTITIONS=300

  - name: compat-level
    about: a cluster of 0.9.0, which a new node refuses to join, and whose faults a start of all nodes corrects
    steps:
      - tests: [interop/cluster/upgradefaults_test.go]

  - name: deploy-chart
    about: the image, and the Helm chart in Kubernetes
    needs: [micromamba, namespaces]
    peers: [deploy]
    steps:
      - tests: [interop/deploy]
        except: [interop/deploy/alerts_test.go]

  - name: deploy-alerts
    about: the dashboard, and the alerts for nodes and the quorum, in Prometheus
    needs: [micromamba, namespaces]
    peers: [deploy]
    steps:
      - tests: [interop/deploy/alerts_test.go]
        except: ["interop/deploy:AStalledIngestion"]

  - name: deploy-job-alerts
    about: the alerts for jobs, background work and the store
    needs: [micromamba, namespaces]
    peers: [deploy]
    steps:
      - tests: ["interop/deploy:AStalledIngestion"]

  - name: tools
    about: the files of a release, and the tests of the benchmarks and of the test servers
    steps:
      - command: make release VERSION=v0.0.0-verify PLATFORMS=$(go env GOOS)/$(go env GOARCH)
      - tests: [interop/bench/..., interop/server]
