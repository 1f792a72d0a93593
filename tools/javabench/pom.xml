<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the benchmark together with the client, so that nothing has to be installed. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>lockstep</groupId>
  <artifactId>javabench-reactor</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <modules>
    <module>../../client/java</module>
    <module>bench</module>
  </modules>
</project>
