<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the application together with the client, so that nothing has to be installed. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>example</groupId>
  <artifactId>reactor</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <modules>
    <module>client</module>
    <module>app</module>
  </modules>
</project>
