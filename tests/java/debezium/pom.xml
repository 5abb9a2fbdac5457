<!-- Kafka Connect with Debezium's connector for PostgreSQL, as in the example. Nothing here ships. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>ottla.examples</groupId>
    <artifactId>capture-changes-with-debezium</artifactId>
    <version>1</version>
    <relativePath>../../../examples/capture-changes-with-debezium</relativePath>
  </parent>
  <groupId>ottla.tests</groupId>
  <artifactId>debezium</artifactId>
  <packaging>pom</packaging>
</project>
