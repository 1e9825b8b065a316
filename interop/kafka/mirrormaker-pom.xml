<?xml version="1.0" encoding="UTF-8"?>
<!-- MirrorMaker 2 with the Kafka Connect and the client of its own version. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.tidemark.interop</groupId>
  <artifactId>mirrormaker</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>connect-mirror</artifactId>
      <version>4.4.0</version>
    </dependency>
  </dependencies>
</project>
