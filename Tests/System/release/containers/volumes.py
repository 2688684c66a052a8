"""The volumes of a pod, as a kubelet lays them out."""
import base64
import os
import shutil
import subprocess
import uuid


class Missing(Exception):
    """A container cannot start yet."""


class Volumes:
    def __init__(self, pod):
        self.pod, self.written, self.token = pod, {}, None
        self.group = pod.rights.get("fsGroup")

    def find(self, kind, name):
        if not (found := self.pod.kubelet.known[kind].get((self.pod.namespace, name))):
            raise Missing(f"{kind}/{name} is not found")
        return found

    def data(self, kind, name):
        decode = base64.b64decode if kind == "secrets" else str.encode
        return {key: decode(text) for key, text in self.find(kind, name).get("data", {}).items()}

    def files(self, source):
        pod = self.pod
        if token := source.get("serviceAccountToken"):
            account = f"serviceaccounts/{pod.spec['serviceAccountName']}"
            self.token = self.token or pod.call(f"{account}/token", "POST", {"spec": {}})
            if not self.token:
                raise Missing(f"{account} is not found")
            return {token["path"]: self.token["status"]["token"].encode()}
        if fields := source.get("downwardAPI"):
            return {item["path"]: pod.field(item["fieldRef"]).encode() for item in fields["items"]}
        kind, named = ("secrets", source["secret"]) if "secret" in source else ("configmaps", source["configMap"])
        name, is_optional = named.get("name") or named["secretName"], named.get("optional")
        if is_optional and (pod.namespace, name) not in pod.kubelet.known[kind]:
            return {}
        data = self.data(kind, name)
        keys = {item["path"]: item["key"] for item in named.get("items", [])} or {key: key for key in data}
        if not is_optional and (absent := set(keys.values()) - set(data)):
            raise Missing(f"{kind}/{name} lacks {absent}")
        return {path: data[key] for path, key in keys.items() if key in data}

    def fill(self, volume):
        """Makes or refreshes the folder of a volume, and returns it."""
        folder = self.pod.folder / "volumes" / volume["name"]
        kind, settings = next(item for item in volume.items() if item[0] != "name")
        if kind == "persistentVolumeClaim":
            claim = self.find("persistentvolumeclaims", settings["claimName"])
            folder = self.pod.plane.folder / claim["metadata"]["uid"]
        folder.mkdir(parents=True, exist_ok=True)
        if self.group is not None and folder.stat().st_gid != self.group:
            script = f"chgrp -R {self.group} .; chmod -R g+rwX .; find -type d -exec chmod g+s {{}} +"
            subprocess.run(["sh", "-ec", script], cwd=folder, check=True)
        if kind == "emptyDir":
            folder.chmod(0o2777)
        elif kind != "persistentVolumeClaim":
            files = {path: text for source in settings.get("sources", [volume])
                     for path, text in self.files(source).items()}
            if files != self.written.get(folder):
                self.swap(folder, files, settings["defaultMode"] | (0 if self.group is None else 0o440))
        return folder

    def swap(self, folder, files, mode):
        """All files change at once, with the link ..data."""
        new, link = folder / f"..{uuid.uuid4()}", folder / "..data"
        new.mkdir()
        for path, text in files.items():
            (new / path).parent.mkdir(parents=True, exist_ok=True)
            (new / path).write_bytes(text)
            (new / path).chmod(mode)
        old = link.resolve()
        (folder / "..new").symlink_to(new.name)
        (folder / "..new").rename(link)
        for name in set(os.listdir(new)) - set(os.listdir(folder)):
            (folder / name).symlink_to(f"..data/{name}")
        if old != link:
            for name in set(os.listdir(old)) - set(os.listdir(new)):
                (folder / name).unlink()
            shutil.rmtree(old)
        self.written[folder] = files
