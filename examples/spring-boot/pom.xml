<?xml version="1.0" encoding="UTF-8"?>
<!-- Run with: RELEASES=URL_OF_DIST mvn test -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.2.1</version>
    <relativePath/>
  </parent>
  <groupId>example</groupId>
  <artifactId>invoices</artifactId>
  <version>1</version>

  <properties>
    <java.version>25</java.version>
  </properties>

  <repositories>
    <repository><id>barnabas</id><url>${env.RELEASES}/maven</url></repository>
  </repositories>

  <dependencies>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-kafka</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-test</artifactId>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>barnabas</groupId>
      <artifactId>barnabas-junit</artifactId>
      <version>0.16.0.dev0</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
