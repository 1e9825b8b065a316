<?xml version="1.0" encoding="UTF-8"?>
<!-- Apache Fluss's server, which includes ZooKeeper, and its Java client. setup.sh copies the jars. -->
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.tidemark</groupId>
  <artifactId>interop-fluss</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <fluss.version>1.0.0</fluss.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.fluss</groupId>
      <artifactId>fluss-server</artifactId>
      <version>${fluss.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.fluss</groupId>
      <artifactId>fluss-client</artifactId>
      <version>${fluss.version}</version>
    </dependency>
  </dependencies>
</project>
