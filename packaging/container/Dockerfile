# pyetcd in a container. `make image` builds it from the tarball in dist/.
FROM debian:bookworm-slim AS build
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates
COPY dist/pyetcd-*-linux-*.tar.gz /tmp/
RUN cd /tmp && tar xzf pyetcd-*.tar.gz && pyetcd-*/install.sh /opt/pyetcd
COPY packaging/container /opt/pyetcd/libexec/pyetcd/
RUN chmod -R a+rX /opt/pyetcd/libexec && ln -s ../libexec/pyetcd/with-defaults /opt/pyetcd/bin/

FROM debian:bookworm-slim
# Any user, and root without capabilities, may create a data directory in the volume. Only its owner can read that.
RUN groupadd --gid 10001 etcd \
 && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /var/lib/etcd --shell /usr/sbin/nologin etcd \
 && install --directory --owner=10001 --group=10001 --mode=1777 /var/lib/etcd
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /opt/pyetcd /usr/local/
# The bundled OpenSSL would otherwise look for one file per certificate.
ENV SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
# As in etcd's image: kubeadm's manifest names no user and mounts files that only root can read.
# Elsewhere, run it as 10001:10001, as the Helm chart does.
USER 0:0
WORKDIR /var/lib/etcd
VOLUME /var/lib/etcd
EXPOSE 2379 2380
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=10s --timeout=20s --start-period=30s CMD ["/usr/local/libexec/pyetcd/tools/run", "health"]
ENTRYPOINT ["with-defaults"]
CMD ["etcd", "--advertise-client-urls", "http://localhost:2379"]
