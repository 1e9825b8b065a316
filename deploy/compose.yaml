# Three nodes and SeaweedFS on one machine, for trying things out. The nodes run etcd themselves. Clients need no login.
#
#   docker compose -f deploy/compose.yaml up
#
# Clients on the host use localhost:19092 for Kafka and localhost:19123 for Flight; containers use node1:9092 and node1:9123.
# See docs/running-it/cluster.md.
name: tidemark

x-node: &node
  build: ..
  restart: unless-stopped
  stop_grace_period: 1m
  depends_on:
    certificates: {condition: service_completed_successfully}
    bucket: {condition: service_completed_successfully}
  environment:
    TIDEMARK_ETCD_VOTERS: 1=node1:2379,2=node2:2379,3=node3:2379
    TIDEMARK_STORE: s3://tidemark?endpoint=http://seaweedfs:8333
    TIDEMARK_KAFKA_LISTEN: 0.0.0.0:9092,0.0.0.0:9093
    AWS_REGION: us-east-1
    AWS_ACCESS_KEY_ID: example
    AWS_SECRET_ACCESS_KEY: example-secret

services:
  # etcd's ports always have TLS. The nodes use only its certificates from these files.
  certificates:
    build: ..
    command: cluster init --nodes node1,node2,node3 --out /data/cluster --valid-for 3650d --if-not-exists
    volumes: ["certificates:/data"]
  seaweedfs:
    image: chrislusf/seaweedfs
    command: server -s3 -dir=/data -master.volumeSizeLimitMB=256 -volume.max=100 -master.telemetry=false
    environment: {AWS_ACCESS_KEY_ID: example, AWS_SECRET_ACCESS_KEY: example-secret}
    volumes: ["objects:/data"]
  bucket:
    image: chrislusf/seaweedfs
    depends_on: [seaweedfs]
    entrypoint:
      - sh
      - -c
      - |
        until echo s3.bucket.list | weed shell -master seaweedfs:9333 | grep -q tidemark; do
          sleep 2
          echo s3.bucket.create -name tidemark | weed shell -master seaweedfs:9333
        done
  node1:
    <<: *node
    command: >-
      serve --node.id 1 --kafka-advertise node1:9092,localhost:19092 --flight-advertise node1:9123
      --meta-cacert /certs/cluster/node1/etcd-ca.pem --meta-cert /certs/cluster/node1/etcd.pem --meta-key /certs/cluster/node1/etcd.pem
    ports: ["127.0.0.1:19092:9093", "127.0.0.1:19123:9123", "127.0.0.1:19180:9180"]
    volumes: ["node1:/data", "certificates:/certs:ro"]
  node2:
    <<: *node
    command: >-
      serve --node.id 2 --kafka-advertise node2:9092,localhost:29092 --flight-advertise node2:9123
      --meta-cacert /certs/cluster/node2/etcd-ca.pem --meta-cert /certs/cluster/node2/etcd.pem --meta-key /certs/cluster/node2/etcd.pem
    ports: ["127.0.0.1:29092:9093", "127.0.0.1:29123:9123", "127.0.0.1:29180:9180"]
    volumes: ["node2:/data", "certificates:/certs:ro"]
  node3:
    <<: *node
    command: >-
      serve --node.id 3 --kafka-advertise node3:9092,localhost:39092 --flight-advertise node3:9123
      --meta-cacert /certs/cluster/node3/etcd-ca.pem --meta-cert /certs/cluster/node3/etcd.pem --meta-key /certs/cluster/node3/etcd.pem
    ports: ["127.0.0.1:39092:9093", "127.0.0.1:39123:9123", "127.0.0.1:39180:9180"]
    volumes: ["node3:/data", "certificates:/certs:ro"]

volumes: {certificates: {}, objects: {}, node1: {}, node2: {}, node3: {}}
