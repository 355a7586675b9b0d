ARG PYTHON=3.13

# The full image has the compiler for the C extension.
FROM docker.io/library/python:${PYTHON} AS build
ARG EXTRAS=web,registry
WORKDIR /source
COPY pyproject.toml setup.py constraints.txt README.md LICENSE ./
COPY src src
RUN python -m venv --without-pip /opt/barnabas \
 && python -m pip --python /opt/barnabas/bin/python install --constraint constraints.txt ".[${EXTRAS}]" \
 && /opt/barnabas/bin/python -c "import barnabas.native._speedups"

FROM docker.io/library/python:${PYTHON}-slim
COPY --from=build /opt/barnabas /opt/barnabas
RUN useradd --uid 10001 --user-group barnabas && install -d -o barnabas -g root -m 770 /var/lib/barnabas
USER 10001
ENV PATH=/opt/barnabas/bin:$PATH \
    XDG_DATA_HOME=/var/lib \
    KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092 \
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092
VOLUME /var/lib/barnabas
EXPOSE 9092
ENTRYPOINT ["barnabas"]
CMD ["serve"]
