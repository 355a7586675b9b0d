<?xml version="1.0" encoding="UTF-8"?>
<!-- test_java_frameworks.py fills in the versions and the dependencies that differ between them. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>{boot}</version>
    <relativePath/>
  </parent>
  <groupId>example</groupId>
  <artifactId>spring</artifactId>
  <version>1</version>
  <properties>
    <java.version>{java}</java.version>
  </properties>
  <dependencies>{dependencies}</dependencies>
</project>
