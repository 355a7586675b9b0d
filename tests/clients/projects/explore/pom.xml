<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>3.3.1</version>
    <relativePath/>
  </parent>
  <groupId>example</groupId>
  <artifactId>explore</artifactId>
  <version>1</version>

  <repositories>
    <repository><id>barnabas</id><url>${env.RELEASES}/maven</url></repository>
  </repositories>

  <dependencies>
    <dependency>
      <groupId>org.springframework.kafka</groupId>
      <artifactId>spring-kafka</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-test</artifactId>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>barnabas</groupId>
      <artifactId>barnabas-junit</artifactId>
      <version>${env.BARNABAS_VERSION}</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
