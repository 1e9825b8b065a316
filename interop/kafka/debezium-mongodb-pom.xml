<?xml version="1.0" encoding="UTF-8"?>
<!-- Debezium's connector for MongoDB, which has another version and so is a plugin of its own. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.tidemark.interop</groupId>
  <artifactId>debezium-mongodb</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.debezium</groupId>
      <artifactId>debezium-connector-mongodb</artifactId>
      <version>3.8.0.Final</version>
    </dependency>
  </dependencies>
</project>
