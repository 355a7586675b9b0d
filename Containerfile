ARG PYTHON=3.15

# The full image has the compiler for the C extension, and Kerberos's headers.
FROM docker.io/library/python:${PYTHON} AS build
ARG EXTRAS=web,registry,pkcs12,kerberos
WORKDIR /source
COPY pyproject.toml setup.py constraints.txt README.md LICENSE ./
COPY src src
RUN python -m venv --without-pip /opt/barnabas \
 && python -m pip --python /opt/barnabas/bin/python install --constraint constraints.txt ".[${EXTRAS}]" \
 && /opt/barnabas/bin/python -c "import barnabas.native._speedups"

FROM docker.io/library/python:${PYTHON}-slim
# Health checks in compose files call nc. The kerberos extra links to MIT's library.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends libgssapi-krb5-2 netcat-openbsd \
 && rm -rf /var/lib/apt/lists/*
COPY --from=build /opt/barnabas /opt/barnabas
# A new volume takes the owner of its mount point. Compose files for other Kafka images use all but the first.
# Any user may create a log directory in /tmp, so any user may write to those two.
RUN /opt/barnabas/bin/python -m barnabas.cli.container.links / \
 && useradd --uid 10001 --user-group barnabas \
 && install -d -o barnabas -g root -m 770 /var/lib/barnabas \
 && install -d -o barnabas -g root -m 775 /var/lib/kafka /var/lib/kafka/data /bitnami /bitnami/kafka /bitnami/kafka/data /kafka /kafka/data \
 && install -d -o barnabas -g root -m 1777 /tmp/kraft-combined-logs /tmp/kafka-logs
USER 10001
ENV PATH=/opt/barnabas/bin:$PATH \
    XDG_DATA_HOME=/var/lib \
    KAFKA_HOME=/opt/kafka \
    BARNABAS_IMAGE=1
VOLUME /var/lib/barnabas
EXPOSE 9092
# The start period allows for log recovery. It ends with the first check that passes.
HEALTHCHECK --interval=10s --start-period=10m CMD ["/opt/barnabas/libexec/healthcheck"]
ENTRYPOINT ["/opt/barnabas/libexec/entrypoint"]
CMD ["serve"]
